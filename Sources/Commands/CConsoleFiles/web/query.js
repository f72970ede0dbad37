// SPDX-License-Identifier: Apache-2.0
// The Query page: the editor, a result a page at a time, and recent slow queries.

import { query } from "./api.js";
import { card, choice, failure, h, note, replace, table } from "./dom.js";
import { count, latency, plural, timestamp } from "./format.js";
import { cqlPlan, documentPlan, documentTable, recordTree, rowTable, valueTree } from "./results.js";
import { drops, languageOf, listsTables, sqlAdvice, usedDatabase, withoutShow } from "./statements.js";

const pageSize = 50;
const levels = ["LOCAL_ONE", "ONE", "TWO", "THREE", "LOCAL_QUORUM", "QUORUM", "EACH_QUORUM", "ALL", "LOCAL_SERIAL", "SERIAL"];

/** What has been typed, by language. It outlives a visit to another page, but is never stored: it may hold a password. */
const drafts = {
  cql: { statement: "", keyspace: "", label: "Keyspace", example: "SELECT * FROM system.local" },
  documents: { statement: "", keyspace: "", defaultKeyspace: "test", label: "Database", example: "db.orders.find({ total: { $gt: 10 } }).limit(5)" },
};
const chosen = { language: "cql", consistency: levels[0], view: "table" };

function removeColumn(page, name) {
  const index = page.get("columns")?.findIndex((column) => column.get("name") === name) ?? -1;
  if (index >= 0) for (const list of [page.get("columns"), ...page.get("rows")]) list.splice(index, 1);
}

/** The records of a statement that have been fetched so far. */
class Result {
  records = [];
  warnings = new Set();

  constructor(request) {
    this.request = request;
  }

  /** Fetches until there are `wanted` records or no more. The first call runs the statement. */
  async fetch(wanted) {
    while (!this.isClosed && (!this.first || (this.next && this.records.length < wanted))) {
      const page = await query({ ...this.request, page: this.next });
      // DESCRIBE TABLES gives collections the type "table" too. Drivers rely on that answer, so only the page omits it.
      if (listsTables(this.request.statement)) removeColumn(page, "type");
      this.first ??= page;
      this.next = page.get("next");
      this.records = this.records.concat(page.get("rows") ?? page.get("documents") ?? []);
      for (const warning of page.get("warnings") ?? []) this.warnings.add(warning);
      // A change stream or a tailable cursor never ends. Next asks it again.
      if (page !== this.first && page.get("documents")?.length === 0) break;
    }
  }

  close() {
    this.isClosed = true;
    // If this fails, the node's timeout closes the cursor.
    if (this.next && this.request.language === "documents") query({ language: "documents", page: this.next, close: true }).catch(() => {});
  }

  /** The ways to show the records from `start` on, by name. */
  views(start) {
    const { columns, documents, value, text, keyspace } = Object.fromEntries(this.first);
    const records = this.records.slice(start, start + pageSize);
    if (text != null) return { text: () => h("pre", text.trim()) };
    if (keyspace != null) return { text: () => note(`The keyspace is now ${keyspace}.`) };
    if (value !== undefined) return { ...(documentPlan(value) && { plan: () => documentPlan(value) }), json: () => valueTree(value) };
    if (documents) return { table: () => documentTable(records), json: () => recordTree(records, start + 1) };
    if (!columns) return { text: () => note("The statement succeeded.") };
    // Columns may share a name, and a Map would keep only the last of them.
    const names = columns.map((column) => column.get("name"));
    const fields = names.map((name, index) => (names.indexOf(name) === index ? name : `${name} (column ${index + 1})`));
    const named = (row) => new Map(fields.map((field, index) => [field, row[index]]));
    const plan = !this.next && cqlPlan(columns, this.records);
    return { ...(plan && { plan: () => plan }), table: () => rowTable(columns, records), json: () => recordTree(records.map(named), start + 1) };
  }
}

/** A card that runs a request and pages through its result. */
export function resultView(signal, title = "Result") {
  const element = h("section.card", { id: "result", hidden: true });
  let current;
  signal.addEventListener("abort", () => current?.close());

  function draw(result, start, preferred) {
    const views = result.views(start);
    const names = Object.keys(views);
    const view = [preferred, "plan", chosen.view, ...names].find((name) => name in views);
    const choose = (name) => {
      if (!views.plan) chosen.view = name;
      draw(result, start, name);
    };
    const total = result.records.length;
    const end = Math.min(start + pageSize, total);
    const noun = result.first.has("rows") ? "row" : "document";
    const isPaged = view !== "plan" && (total > pageSize || result.next != null);
    const amount = isPaged ? `${noun}s ${count(Math.min(start + 1, end))}–${count(end)} of ${count(total)}${result.next ? "+" : ""}` : plural(total, noun);
    const turn = (id, label, to, disabled) => h("button", { id, disabled, click: () => load(result, to) }, label);
    const labels = { plan: "Plan", table: "Table", json: "JSON" };
    replace(element,
      h("header",
        h("h2", title),
        note(views.table && view !== "plan" && `${amount} · `, latency(result.milliseconds * 1000)),
        h("div.tools",
          isPaged && [turn("previous", "Previous", Math.max(start - pageSize, 0), start === 0), turn("next", "Next", end, end === total && !result.next)],
          names.length > 1 && choice(names.map((name) => [name, labels[name]]), view, choose))),
      [...result.warnings].map((warning) => h("p.warning", warning)),
      h("div.body", views[view]()));
  }

  async function load(result, start) {
    const began = performance.now();
    element.hidden = false;
    replace(element, note("Running…"));
    try {
      await result.fetch(start + pageSize + 1);
      result.milliseconds ??= performance.now() - began;
      if (result === current) draw(result, start);
    } catch (error) {
      const advice = sqlAdvice(result.request.statement, error);
      if (result === current) replace(element, h("header", h("h2", title)), failure(error), advice && note(advice));
    }
  }

  async function run(request) {
    current?.close();
    const result = new Result(request);
    current = result;
    await load(result, 0);
    return result.first;
  }

  return { element, run };
}

/** Asks whether to run a statement that drops something. The dialog is in `parent`, so leaving the page abandons it. */
function confirmDrop(parent, statement, place) {
  return new Promise((resolve) => {
    const answer = (isConfirmed) => {
      dialog.close();
      dialog.remove();
      resolve(isConfirmed);
    };
    const dialog = h("dialog.card", { id: "confirm", "aria-labelledby": "question", close: () => answer(false) },
      h("h2", { id: "question" }, "Run this statement?"),
      h("p.warning", "What it drops may be lost for good."),
      h("pre", statement),
      place && note(place),
      h("footer",
        h("button", { id: "keep", type: "button", autofocus: true, click: () => answer(false) }, "Cancel"),
        h("button.primary", { id: "drop", type: "button", click: () => answer(true) }, "Run")));
    parent.append(dialog);
    dialog.showModal();
  });
}

function editor(results, afterRun) {
  const draft = () => drafts[chosen.language];
  const edit = () => Object.assign(draft(), { statement: text.value, keyspace: keyspace.value });
  const keydown = (event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && submit(event);
  const plain = { spellcheck: "false", autocapitalize: "none", autocomplete: "off", input: edit };
  const text = h("textarea", { ...plain, rows: 5, "aria-label": "Statement", keydown });
  const keyspace = h("input", { ...plain, name: "keyspace", size: 14 });
  const consistency = h("select", { change: () => (chosen.consistency = consistency.value) }, levels.map((level) => h("option", level)));
  const [languages, keyspaceLabel, consistencyLabel] = [h("div"), h("span"), h("label.inline", "Consistency", consistency)];
  const buttons = [h("button.primary", { id: "run" }, "Run"), h("button", { id: "explain", type: "button", click: (event) => submit(event, true) }, "Explain")];

  function show(language) {
    chosen.language = language;
    replace(languages, choice([["cql", "CQL"], ["documents", "Documents"]], language, show));
    replace(keyspaceLabel, draft().label);
    [text.value, text.placeholder, keyspace.value] = [draft().statement, draft().example, draft().keyspace];
    keyspace.placeholder = draft().defaultKeyspace ?? "";
    consistency.value = chosen.consistency;
    consistencyLabel.hidden = language !== "cql";
  }

  async function submit(event, explain) {
    event.preventDefault();
    if (buttons[0].disabled || !text.value.trim()) return;
    const language = languageOf(text.value) ?? chosen.language;
    if (language !== chosen.language) {
      // The statement is meant for the keyspace on the screen, not for one that the other language used earlier.
      Object.assign(drafts[language], { statement: text.value, keyspace: keyspace.value });
      show(language);
    }
    let statement = withoutShow(text.value.replace(/[\s;]+$/, ""), language);
    const used = language === "documents" && usedDatabase(statement);
    if (used) {
      if (!explain) keyspace.value = draft().keyspace = used;
      statement = "db.getName()";
    }
    if (!explain && drops(statement, language)) {
      const name = keyspace.value || draft().defaultKeyspace;
      if (!(await confirmDrop(text.form, statement, name && `${draft().label}, unless the statement names another: ${name}`))) return;
    }
    for (const button of buttons) button.disabled = true;
    const first = await results.run({ language, statement, explain, keyspace: keyspace.value || undefined, consistency: chosen.consistency });
    for (const button of buttons) button.disabled = false;
    drafts.cql.keyspace = first?.get("keyspace") ?? drafts.cql.keyspace;
    keyspace.value = draft().keyspace;
    afterRun();
  }

  show(chosen.language);
  return h("form.card.editor", { submit },
    h("header", languages, h("div.tools", h("label.inline", keyspaceLabel, keyspace), consistencyLabel)),
    text,
    h("footer", buttons, h("span.note.wide-only", "Ctrl+Enter runs the statement, in either language. Explain shows its plan without running it.")));
}

function slowQueries() {
  const view = card("slow", "Recent slow queries", h("button", { click: refresh }, "Refresh"));
  const figure = (name) => (row) => (row[name] == null ? "–" : count(Number(row[name])));
  // A document query's text does not name its collection.
  const collection = (row) => row.protocol === "documents" && h("code.dim", `${row.keyspace_name}.${row.table_name}`);
  const columns = [
    ["Started", (row) => h("span.nowrap", timestamp(row.started_at)), "wide-only"],
    ["Time", (row) => latency(row.time_ms * 1000), "number"],
    ["Statement", (row) => [collection(row), h("code", row.statement), row.error && h("p.failed", row.error)]],
    ["Client", (row) => [row.role, row.client].filter(Boolean).join(" at "), "wide-only"],
    ["Rows read", figure("rows_read"), "number wide-only"],
    ["Returned", figure("rows_returned"), "number wide-only"],
  ];
  function show(page) {
    const names = page.get("columns").map((column) => column.get("name"));
    const rows = page.get("rows").map((row) => Object.fromEntries(names.map((name, index) => [name, row[index]])));
    view.show(rows.length ? table(columns, rows) : note("No query on this node has exceeded its slow query threshold."));
  }
  function refresh() {
    query({ language: "cql", statement: "SELECT * FROM system_views.slow_queries LIMIT 20" }).then(show, view.fail);
  }
  refresh();
  return { element: view.element, refresh };
}

export function queryPage(signal) {
  const [results, slow] = [resultView(signal), slowQueries()];
  return [editor(results, slow.refresh), results.element, slow.element];
}
