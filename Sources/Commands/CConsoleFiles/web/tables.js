// SPDX-License-Identifier: Apache-2.0
// The Tables and collections page: the lists of keyspaces and tables, and the details of one table.

import { command, poll, query } from "./api.js";
import { collectionCards } from "./collection.js";
import { card, failure, h, note, replace, table, tiles } from "./dom.js";
import { bytes, count, isSystemKeyspace, latency, percent } from "./format.js";
import { fetchKeyspaces, keyspaceTable } from "./keyspaces.js";
import { resultView } from "./query.js";
import { sstableMap } from "./sstables.js";

const listedMax = 200;
const firstRowsMax = 20;
const sampleSeconds = 5;

const link = (keyspace, name) =>
  h("a.name", { href: `#/tables/${encodeURIComponent(keyspace)}/${encodeURIComponent(name)}` }, h("span.dim", keyspace, "."), name);

/** Each is `[heading, field, format, class]`. */
const listColumns = [
  ["Kind", "kind", String, "wide-only"],
  ["On all nodes", "cluster_bytes", (size) => (size == null ? "–" : bytes(size)), "number"],
  ["On disk", "space_live", bytes, "number wide-only"],
  ["Memtables", "memtable_bytes", bytes, "number wide-only"],
  ["SSTables", "sstable_count", count, "number wide-only"],
  ["Reads", "reads", count, "number wide-only"],
  ["Read latency", "read_microseconds", latency, "number"],
  ["Writes", "writes", count, "number wide-only"],
  ["Write latency", "write_microseconds", latency, "number"],
];

const isInternal = (row) => isSystemKeyspace(row.keyspace) || row.name[0] === "$";

function listCards(signal) {
  const filter = h("input", { type: "search", placeholder: "Filter by name", "aria-label": "Filter by name", input: draw });
  const internal = h("input", { type: "checkbox", change: draw });
  const [keyspaceView, view] = [card("keyspaces", "Keyspaces and databases"), card("tables", "Tables and collections")];
  const matches = (name) => name.toLowerCase().includes(filter.value.toLowerCase());
  // Each is undefined until its first answer.
  let all, cluster;
  let order = "path";
  const sizeWarning = () => cluster?.warning && h("p.warning", cluster.warning);

  function heading(text, field) {
    const click = () => {
      order = field;
      draw();
    };
    return h("button.sort", { "aria-pressed": String(order === field), click }, text);
  }

  function draw() {
    if (cluster) drawKeyspaces();
    if (all) drawTables();
  }

  function drawKeyspaces() {
    const isWanted = ({ name, tables }) => matches(name) || tables.some((each) => matches(`${name}.${each.name}`));
    const rows = cluster.keyspaces.filter((each) => (internal.checked || !isSystemKeyspace(each.name)) && isWanted(each));
    if (rows.length === 0) return keyspaceView.show(note(filter.value ? "No name matches the filter." : "No keyspaces or databases yet."));
    // Those with an outage come first, so that the limit does not hide them.
    rows.sort((a, b) => Boolean(b.outage ?? b.write_outage) - Boolean(a.outage ?? a.write_outage));
    keyspaceView.show(
      keyspaceTable(rows.slice(0, listedMax)),
      note(
        rows.length > listedMax && `The first ${listedMax} of ${count(rows.length)}; filter to see the others. `,
        "Available means that a majority of every key's replicas is up. Sizes are the SSTables and memtables of all replicas."),
      sizeWarning());
  }

  function drawTables() {
    const sizes = new Map(cluster?.keyspaces.flatMap(({ name, tables }) => tables.map((each) => [`${name}.${each.name}`, each.bytes])));
    const wanted = all.filter((row) => (internal.checked || !isInternal(row)) && matches(row.path));
    const rows = wanted.map((row) => ({ ...row, cluster_bytes: sizes.get(row.path) }));
    rows.sort((a, b) => (typeof a[order] === "string" ? a[order].localeCompare(b[order]) : (b[order] ?? 0) - (a[order] ?? 0)));
    if (rows.length === 0) return view.show(note(filter.value ? "No name matches the filter." : "No tables or collections yet."));
    const columns = listColumns.map(([text, field, format, type]) => [heading(text, field), (row) => format(row[field]), type]);
    view.show(
      table([[heading("Name", "path"), (row) => link(row.keyspace, row.name)], ...columns], rows.slice(0, listedMax)),
      note(
        rows.length > listedMax && `The first ${listedMax} of ${count(rows.length)}; filter or sort to see the others. `,
        "Except for the size on all nodes, figures are this node's. Counts are since its start, and latencies are means of the last minutes."),
      sizeWarning());
  }

  async function refresh() {
    const { keyspaces } = await command("tablestats");
    all = keyspaces.flatMap(({ name, tables }) => tables.map((row) => ({ ...row, keyspace: name, path: `${name}.${row.name}` })));
    drawTables();
  }

  async function refreshKeyspaces() {
    cluster = await fetchKeyspaces(signal);
    draw();
  }
  poll(signal, 5000, refresh, view.fail);
  poll(signal, 5000, refreshKeyspaces, keyspaceView.fail);
  return [h("div.tools", h("label.inline", internal, "System tables"), filter), keyspaceView.element, view.element];
}

/** `scope` names one table, or is empty for all. */
function partitionCards(signal, scope, noun) {
  const columns = [[{ partitions: "Partition key", documents: "_id" }[noun] ?? "Key", (row) => h("span.key", row.key)]];
  if (!scope.tables) columns.unshift(["Name", (row) => link(row.keyspace, row.table)]);
  const again = h("button", { click: sample }, "Sample again");
  const [largest, hottest] = [card("largest", `Largest ${noun}`), card("hottest", `Hottest ${noun}`, again)];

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
  if (noun === "documents") sizes.shift();
  const showLargest = ({ largest: rows }) => largest.show(rows.length ? table([...columns, ...sizes], rows) : note(`No ${noun} in SSTables yet.`));
  command("toppartitions", { ...scope, milliseconds: "0" }).then(showLargest, largest.fail);
  sample();
  return h("div.columns", largest.element, hottest.element);
}

const qualified = (keyspace, name) => [keyspace, name].map((part) => `"${part.replaceAll('"', '""')}"`).join(".");

/** A CREATE statement up to its clustering order. DESCRIBE puts each further option on a line of its own. */
const withoutOptions = (statement) => statement.replace(/(?<=\n\)?) *WITH (?!CLUSTERING|COMPACT )[\s\S]*|\n +AND (?!CLUSTERING)[\s\S]*/, " …");

function schemaCard(keyspace, name, kind) {
  const view = card("schema", "Schema");
  function show(result) {
    const statements = result.get("rows").map((row) => row.at(-1));
    view.show(h("pre", statements.map(withoutOptions).join("\n\n")), h("details", h("summary", "With all options"), h("pre", statements.join("\n\n"))));
  }
  const statement = `DESCRIBE ${kind === "view" ? "MATERIALIZED VIEW" : "TABLE"} ${qualified(keyspace, name)}`;
  query({ language: "cql", statement }).then(show, view.fail);
  return view.element;
}

/** The rows come from an ordinary query, so the user's permissions and masks apply. */
function rowsCard(signal, keyspace, name) {
  const rows = resultView(signal, "First rows");
  rows.run({ language: "cql", statement: `SELECT * FROM ${qualified(keyspace, name)} LIMIT ${firstRowsMax}`, consistency: "ONE" });
  return rows.element;
}

function latencyTable({ read, write }) {
  const columns = ["p50", "p95", "p99", "max"].map((name) => [name, ([, times]) => latency(times.count ? times[name] : null), "number"]);
  return [table([["Request", ([name]) => name], ...columns], [["Read", read], ["Write", write]]), note("On this node, in the last five to ten minutes.")];
}

/** `counts` are the tiles of a whole collection, once they are known. */
function sizeTiles(row, counts) {
  const stored = [
    ["On disk", bytes(row.space_live)],
    ["In memtables", bytes(row.memtable_bytes)],
    ["Compressed to", row.sstable_count ? percent(row.compression_ratio) : "–"],
  ];
  if (row.kind === "collection") return [tiles([...counts, ...stored]), note("Disk and memtables are this node's.")];
  return [
    tiles([...stored, ["Partitions on disk", count(row.partitions)], ["Rows on disk", count(row.rows)], ["Tombstones", count(row.tombstones)]]),
    note("On this node. A partition or row counts once for each SSTable that has it."),
  ];
}

function detailPage(signal, keyspace, name) {
  const scope = { keyspace, tables: [name] };
  const [size, times, files] = [card("size", "Size"), card("times", "Latency"), card("sstables", "SSTables")];
  const [badge, cards] = [h("span.badge", { hidden: true }), h("div.cards", note("Loading…"))];
  let [row, counts] = [undefined, []];

  function showCounts(latest) {
    counts = latest;
    size.show(sizeTiles(row, counts));
  }

  function layOut(isCollection) {
    Object.assign(badge, { hidden: false, textContent: row.kind });
    const isUsers = !isInternal({ keyspace, name });
    replace(cards,
      !isCollection && name[0] !== "$" && rowsCard(signal, keyspace, name),
      !isCollection && schemaCard(keyspace, name, row.kind),
      isCollection && isUsers && collectionCards(signal, keyspace, name, showCounts),
      h("div.columns", size.element, times.element),
      files.element,
      isUsers && partitionCards(signal, scope, isCollection ? "documents" : "partitions"));
  }

  async function refresh() {
    [row] = (await command("tablestats", scope, signal)).keyspaces[0].tables;
    const isCollection = row.kind === "collection";
    if (badge.hidden) layOut(isCollection);
    size.show(sizeTiles(row, counts));
    times.show(latencyTable((await command("tablehistograms", scope)).tables[0]));
    files.show(sstableMap(await command("sstables", { keyspace, table: name }), isCollection ? "document" : "row"));
  }
  poll(signal, 3000, refresh, (error) => {
    if (!row) replace(cards, failure(error));
    for (const each of [size, times, files]) each.fail(error);
  });
  return [h("div.title", h("a", { href: "#/tables" }, "← All"), h("h1.name", h("span.dim", keyspace, "."), name), badge), cards];
}

export const tablesPage = (signal, keyspace, name) => (name ? detailPage(signal, keyspace, name) : [listCards(signal), partitionCards(signal, {}, "partitions and documents")]);
