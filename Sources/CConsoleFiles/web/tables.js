// SPDX-License-Identifier: Apache-2.0
// The Tables and collections page: the list, and the details of one table.

import { command, poll, query } from "./api.js";
import { card, h, note, table, tiles } from "./dom.js";
import { bytes, count, isSystemKeyspace, latency, percent } from "./format.js";
import { stringify } from "./json.js";
import { sstableMap } from "./sstables.js";

const listedMax = 200;
const sampleSeconds = 5;

const link = (keyspace, name) =>
  h("a.name", { href: `#/tables/${encodeURIComponent(keyspace)}/${encodeURIComponent(name)}` }, h("span.dim", keyspace, "."), name);

/** Each is `[heading, field, format, class]`. */
const listColumns = [
  ["Kind", "kind", String, "wide-only"],
  ["On disk", "space_live", bytes, "number"],
  ["Memtables", "memtable_bytes", bytes, "number wide-only"],
  ["SSTables", "sstable_count", count, "number wide-only"],
  ["Reads", "reads", count, "number wide-only"],
  ["Read latency", "read_microseconds", latency, "number"],
  ["Writes", "writes", count, "number wide-only"],
  ["Write latency", "write_microseconds", latency, "number"],
];

const isInternal = (row) => isSystemKeyspace(row.keyspace) || row.name[0] === "$";

function listCard(signal) {
  const filter = h("input", { type: "search", placeholder: "Filter by name", "aria-label": "Filter by name", input: draw });
  const internal = h("input", { type: "checkbox", change: draw });
  const view = card("tables", "Tables and collections", h("label.inline", internal, "System tables"), filter);
  let all = [];
  let order = "path";

  function heading(text, field) {
    const click = () => {
      order = field;
      draw();
    };
    return h("button.sort", { "aria-pressed": String(order === field), click }, text);
  }

  function draw() {
    const rows = all.filter((row) => (internal.checked || !isInternal(row)) && row.path.toLowerCase().includes(filter.value.toLowerCase()));
    rows.sort((a, b) => (typeof a[order] === "string" ? a[order].localeCompare(b[order]) : (b[order] ?? 0) - (a[order] ?? 0)));
    if (rows.length === 0) return view.show(note(filter.value ? "No name matches the filter." : "No tables or collections yet."));
    const columns = listColumns.map(([text, field, format, type]) => [heading(text, field), (row) => format(row[field]), type]);
    view.show(
      table([[heading("Name", "path"), (row) => link(row.keyspace, row.name)], ...columns], rows.slice(0, listedMax)),
      note(
        rows.length > listedMax && `The first ${listedMax} of ${count(rows.length)}; filter or sort to see the others. `,
        "Figures are this node's. Counts are since its start, and latencies are means of the last minutes."));
  }

  async function refresh() {
    const { keyspaces } = await command("tablestats");
    all = keyspaces.flatMap(({ name, tables }) => tables.map((row) => ({ ...row, keyspace: name, path: `${name}.${row.name}` })));
    draw();
  }
  poll(signal, 5000, refresh, view.fail);
  return view.element;
}

/** `scope` names one table, or is empty for all. */
function partitionCards(signal, scope) {
  const columns = [["Partition key", (row) => h("span.key", row.key)]];
  if (!scope.tables) columns.unshift(["Table", (row) => link(row.keyspace, row.table)]);
  const again = h("button", { click: sample }, "Sample again");
  const [largest, hottest] = [card("largest", "Largest partitions"), card("hottest", "Hottest partitions", again)];

  async function sample() {
    again.disabled = true;
    hottest.show(note(`Sampling requests for ${sampleSeconds} seconds…`));
    try {
      const { reads, writes } = await command("toppartitions", { ...scope, milliseconds: String(sampleSeconds * 1000), count: "5" }, signal);
      const part = (name, rows) => rows.length > 0 && table([...columns, [name, (row) => count(row.count), "number"]], rows);
      const summary = reads.length + writes.length ? "Requests on this node" : "No requests on this node";
      hottest.show(part("Reads", reads), part("Writes", writes), note(`${summary} in a sample of ${sampleSeconds} seconds.`));
    } catch (error) {
      hottest.show();
      hottest.fail(error);
    }
    again.disabled = false;
  }

  const sizes = [["Rows", (row) => count(row.rows), "number wide-only"], ["Size", (row) => bytes(row.bytes), "number"]];
  const showLargest = ({ largest: rows }) => largest.show(rows.length ? table([...columns, ...sizes], rows) : note("No partitions in SSTables yet."));
  command("toppartitions", { ...scope, milliseconds: "0" }).then(showLargest, largest.fail);
  sample();
  return h("div.columns", largest.element, hottest.element);
}

async function schema(keyspace, name, kind) {
  if (kind !== "collection") {
    const quoted = [keyspace, name].map((part) => `"${part.replaceAll('"', '""')}"`).join(".");
    const result = await query({ language: "cql", statement: `DESCRIBE ${kind === "view" ? "MATERIALIZED VIEW" : "TABLE"} ${quoted}` });
    return h("pre", result.get("rows").map((row) => row.at(-1)).join("\n\n"));
  }
  const run = async (statement) => (await query({ language: "documents", keyspace, statement })).get("documents");
  const [info] = await run(`db.getCollectionInfos({name: ${JSON.stringify(name)}})`);
  const indexes = info?.get("type") === "collection" ? await run(`db.getCollection(${JSON.stringify(name)}).getIndexes()`) : [];
  const options = (index) => new Map([...index].filter(([field]) => !["v", "name", "key"].includes(field)));
  const code = (value) => value?.size > 0 && h("code", stringify(value));
  const columns = [["Index", (index) => index.get("name")], ["Key", (index) => code(index.get("key"))], ["Options", (index) => code(options(index))]];
  return [table(columns, indexes), info?.get("options")?.size > 0 && [h("h3", "Options"), h("pre", stringify(info.get("options")))]];
}

function latencyTable({ read, write }) {
  const columns = ["p50", "p95", "p99", "max"].map((name) => [name, ([, times]) => latency(times.count ? times[name] : null), "number"]);
  return [table([["Request", ([name]) => name], ...columns], [["Read", read], ["Write", write]]), note("On this node, in the last five to ten minutes.")];
}

function detailPage(signal, keyspace, name) {
  const scope = { keyspace, tables: [name] };
  const [size, times, files, definition] = [card("size", "Size"), card("times", "Latency"), card("sstables", "SSTables"), card("schema", "Schema")];
  const badge = h("span.badge", { hidden: true });
  async function refresh() {
    const [row] = (await command("tablestats", scope)).keyspaces[0].tables;
    size.show(tiles([
      ["On disk", bytes(row.space_live)],
      ["In memtables", bytes(row.memtable_bytes)],
      ["Compressed to", row.sstable_count ? percent(row.compression_ratio) : "–"],
      ["Partitions on disk", count(row.partitions)],
      ["Rows on disk", count(row.rows)],
      ["Tombstones", count(row.tombstones)],
    ]), note("On this node. A partition or row counts once for each SSTable that has it."));
    if (badge.hidden) schema(keyspace, name, row.kind).then(definition.show, definition.fail);
    Object.assign(badge, { hidden: false, textContent: row.kind });
    times.show(latencyTable((await command("tablehistograms", scope)).tables[0]));
    files.show(sstableMap(await command("sstables", { keyspace, table: name })));
  }
  poll(signal, 3000, refresh, (error) => {
    for (const each of [size, times, files, definition]) each.fail(error);
  });
  return [
    h("div.title", h("a", { href: "#/tables" }, "← All"), h("h1.name", h("span.dim", keyspace, "."), name), badge),
    h("div.columns", size.element, times.element),
    files.element,
    !isInternal({ keyspace, name }) && partitionCards(signal, scope),
    definition.element,
  ];
}

export const tablesPage = (signal, keyspace, name) => (name ? detailPage(signal, keyspace, name) : [listCard(signal), partitionCards(signal, {})]);
