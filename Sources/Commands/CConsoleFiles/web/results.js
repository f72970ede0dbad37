// SPDX-License-Identifier: Apache-2.0
// Shows values of json.js as a table, a tree or a query plan.

import { h, table } from "./dom.js";
import { count } from "./format.js";
import { Digits, stringify } from "./json.js";

/** The characters of a value and the members of a container that are shown before a click. */
const [textMax, membersMax] = [100, 100];
const columnsMax = 60;

/** The types of Extended JSON that read better in the shell's syntax. */
const wrappers = new Map([["$oid", "ObjectId"], ["$date", "ISODate"], ["$numberDecimal", "Decimal128"], ["$numberDouble", "Double"]]);

function wrapped(value) {
  const [name, content] = value instanceof Map && value.size === 1 ? [...value][0] : [];
  if (name === "$date" && content instanceof Map) {
    // Before 1970 or after 9999.
    const date = new Date(Number(content.get("$numberLong") ?? NaN));
    return date.toJSON() && `ISODate('${date.toJSON()}')`;
  }
  if (name === "$binary" && content instanceof Map && content.get("subType") === "04" && /^[A-Za-z0-9+/]{22}==$/.test(content.get("base64"))) {
    const hex = [...atob(content.get("base64"))].map((byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join("");
    return `UUID('${hex.replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-")}')`;
  }
  return wrappers.has(name) && typeof content === "string" ? `${wrappers.get(name)}('${content}')` : null;
}

const isContainer = (value) => Array.isArray(value) || (value instanceof Map && !wrapped(value));

function more(label, rest) {
  return h("button.more", { click: (event) => event.target.replaceWith(...rest()) }, label);
}

function clipped(text) {
  if (text.length <= textMax) return text;
  // Not between the halves of a surrogate pair.
  const end = text.codePointAt(textMax - 1) > 0xffff ? textMax + 1 : textMax;
  return [text.slice(0, end), more(`${count(text.length - end)} more`, () => [text.slice(end)])];
}

function scalar(value, isQuoted) {
  if (typeof value === "string") return h("span.value.string", clipped(isQuoted ? JSON.stringify(value) : value));
  const type = value === null ? "null" : isContainer(value) ? "container" : "literal";
  return h(`span.value.${type}`, clipped(wrapped(value) ?? stringify(value)));
}

function branches(members, depth) {
  const shown = members.slice(0, membersMax).map(([name, value]) => branch(name, value, depth));
  const rest = members.slice(membersMax);
  return rest.length ? [...shown, more(`${count(rest.length)} more`, () => branches(rest, depth))] : shown;
}

/** The first `depth` levels are open. The others are built when they are opened. */
function branch(name, value, depth) {
  const label = name != null && h("span.field", `${name}: `);
  const members = isContainer(value) ? [...value.entries()] : [];
  if (members.length === 0) return h("div.leaf", label, scalar(value, true));
  const size = Array.isArray(value) ? `[${count(members.length)}]` : `{${count(members.length)}}`;
  const children = h("div.children");
  const fill = () => children.hasChildNodes() || children.append(...branches(members, depth - 1));
  if (depth > 0) fill();
  return h("details", { open: depth > 0, toggle: fill }, h("summary", label, h("span.dim", size)), children);
}

export const valueTree = (value) => h("div.tree", branch(null, value, 3));

/** `first` is the number of the first record. */
export const recordTree = (records, first) => h("div.tree", records.map((record, index) => branch(first + index, record, 2)));

/** `columns` are Maps with a name and a type, and each row is an array. */
export function rowTable(columns, rows) {
  const column = (each, index) => [
    [each.get("name"), h("small", each.get("type"))],
    (row) => row[index] !== undefined && scalar(row[index], false),
    rows.some((row) => row[index] instanceof Digits) ? "number" : null,
  ];
  return h("div.grid", table(columns.map(column), rows));
}

/** A column for each top-level field. */
export function documentTable(documents) {
  const all = [...new Set(documents.flatMap((each) => [...each.keys()]))];
  const names = all.slice(0, columnsMax);
  return [
    rowTable(names.map((name) => new Map([["name", name]])), documents.map((each) => names.map((name) => each.get(name)))),
    all.length > names.length && h("p.note", `These are ${columnsMax} of ${count(all.length)} fields. The JSON view has all.`),
  ];
}

// MARK: Plans

function step(name, detail, figures, children) {
  const chips = figures.map(([label, value]) => h("span.figure", h("span.dim", label), " ", clipped(typeof value === "string" ? value : stringify(value))));
  return h("li", h("div.step", h("b", name), detail && h("span.detail", detail), chips), children.length > 0 && h("ul", children));
}

/** The tree of CQL's EXPLAIN; null for other rows. */
export function cqlPlan(columns, rows) {
  const names = columns.map((column) => column.get("name"));
  if (names.slice(0, 4).join() !== "id,parent,operation,detail") return null;
  // A table of the user's may have the same columns.
  if (!rows.every(([id, parent], index) => String(id) === String(index) && (index ? Number(parent ?? index) < index : parent === null))) return null;
  const figures = (row) => names.map((name, index) => [name.replaceAll("_", " "), row[index]]).slice(4).filter(([, value]) => value !== null);
  const below = (id) => rows.filter((row) => String(row[1]) === String(id)).map((row) => step(row[2], row[3], figures(row), below(row[0])));
  return rows.length ? h("ul.plan", below(null)) : null;
}

function stage(plan) {
  const inputs = [plan.get("inputStage") ?? [], plan.get("inputStages") ?? []].flat().filter((input) => input instanceof Map);
  const isFigure = ([name, value]) => !["stage", "inputStage", "inputStages"].includes(name) && value !== false;
  return step(String(plan.get("stage")), null, [...plan].filter(isFigure), inputs.map(stage));
}

function winningPlan(value) {
  const member = (owner, name) => (owner instanceof Map ? owner.get(name) : undefined);
  const plan = member(member(value, "executionStats"), "executionStages") ?? member(member(value, "queryPlanner"), "winningPlan");
  return plan instanceof Map ? stage(plan) : null;
}

/** The tree of a document query's explain, with the last stage of a pipeline on top; null for other values. */
export function documentPlan(value) {
  const stages = value instanceof Map && value.has("explainVersion") && value.get("stages");
  let root = winningPlan(value);
  for (const each of Array.isArray(stages) ? stages.filter((each) => each instanceof Map && each.size > 0) : []) {
    const [[name, definition], ...figures] = each;
    root = winningPlan(definition) ?? step(name, clipped(stringify(definition)), figures, root ? [root] : []);
  }
  return root && h("ul.plan", root);
}
