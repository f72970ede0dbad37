// SPDX-License-Identifier: Apache-2.0
// The figures and the history of every node, which the node that serves the page collects.

import { command, poll } from "./api.js";
import { lineChart } from "./chart.js";
import { card, h, note, patch, swatch, table } from "./dom.js";
import { bytes, compact, duration, isSystemKeyspace, latency, nodeLabel, percent, plural } from "./format.js";
import { ring } from "./ring.js";

const total = (counts) => Object.values(counts).reduce((sum, count) => sum + count, 0);
const rate = (name) => ({
  format: compact,
  least: 1,
  value: (sample) => total(sample[name]),
  details: [["CQL", (sample) => sample[name].cql], ["Documents", (sample) => sample[name].mongodb]],
});
const percentiles = [["p99", "p99"], ["p50", "p50"], ["p99 of short", "short_tail"], ["p99 of long", "long_tail"]].map(
  ([name, key]) => [name, (sample) => sample[key]],
);

/** A chart has a line of `value` for each node. For a single node it has the `details` instead, if there are any. */
const charts = [
  { id: "requests", title: "Requests per second", ...rate("requests") },
  { id: "latency", title: "Latency, p99", format: latency, least: 100, value: (sample) => sample.p99, details: percentiles },
  { id: "errors", title: "Errors per second", ...rate("errors") },
  { id: "cpu", title: "CPU", format: percent, least: 0.1, value: (sample, report) => sample.cpu_cores / report.processors },
  { id: "memory", title: "Memory", format: bytes, least: 1024, value: (sample) => sample.memory_bytes },
  { id: "disk", title: "Disk", format: bytes, least: 1024, value: (sample) => sample.disk_used_bytes },
];

function lines({ value, details }, nodes) {
  function line({ report, earlier }, name, colour, read) {
    const pointsOf = (part) => part?.history.map((sample) => [sample.time, read(sample, part)]) ?? [];
    // A gap separates the samples from before a node's death or restart from the later ones.
    const gap = earlier ? [[earlier.history.at(-1).time, null]] : [];
    const points = [...pointsOf(earlier), ...gap, ...pointsOf(report)];
    return { name, colour, points, current: report?.latest && read(report.latest, report) };
  }
  if (nodes.length === 1 && details) return details.map(([name, read], colour) => line(nodes[0], name, colour, read));
  return nodes.map((node) => line(node, nodeLabel(node), node.colour, value));
}

/** The data centers of a `status`, in which each node has a `colour` and its entry of `nodestats`. */
function dataCenters(status, statistics) {
  const reports = new Map(statistics.nodes.map((node) => [node.host_id, node]));
  const all = status.data_centers.flatMap((center) => center.nodes);
  const completed = (node) => ({ ...node, colour: node.is_up ? all.indexOf(node) : "down", error: "no answer", ...reports.get(node.host_id) });
  return status.data_centers.map((center) => ({ ...center, nodes: center.nodes.map(completed) }));
}

function nodeName(node) {
  return [h("span.nowrap", { title: node.host_id }, swatch(node.colour), nodeLabel(node)), node.name != null && h("small", ` ${node.address}`)];
}

function statusBadge(node) {
  if (node.out_of_service) return h("span.badge.critical", `Out of service: ${node.out_of_service}`);
  const isNormal = node.state === "normal";
  const text = (node.is_up ? "Up" : "Down") + (isNormal ? "" : `, ${node.state}`);
  return h(`span.badge.${!node.is_up ? "critical" : isNormal ? "good" : "warning"}`, text);
}

const uptime = (node) => node.is_up && (node.report ? h("small.nowrap", `for ${duration(node.report.uptime_seconds)}`) : h("small", node.error));
const outOf = (part, whole) => [part, h("small.wide-only", ` of ${whole}`)];
const space = (used, size) => (used == null ? "–" : size ? outOf(bytes(used), bytes(size)) : bytes(used));
const figure = (read) => ({ report }) => (report?.latest ? read(report.latest, report) : "–");
const columns = [
  ["Node", nodeName],
  ["Status", (node) => [statusBadge(node), uptime(node)]],
  ["Rack", (node) => node.rack, "wide-only"],
  ["Version", (node) => node.report?.version ?? node.version ?? "–", "wide-only"],
  ["Owns", (node) => [percent(node.owns), h("small", plural(node.tokens.length, "token"))], "number wide-only"],
  ["SSTables", (node) => bytes(node.load), "number wide-only"],
  ["Requests/s", figure((now) => compact(total(now.requests))), "number wide-only"],
  ["CPU", figure((now, { processors }) => outOf(percent(now.cpu_cores / processors), plural(processors, "core"))), "number"],
  ["Memory", figure((now, report) => space(now.memory_bytes, report.memory_limit_bytes)), "number wide-only"],
  ["Disk", figure((now, report) => space(now.disk_used_bytes, report.disk_size_bytes)), "number"],
  ["Free", (node) => space(node.report?.disk_free_bytes), "number wide-only"],
];

function dataCenter({ name, nodes }) {
  const key = note("Outer arcs: nodes by ownership, grouped by rack. Inner arcs: token ranges by their first replica.");
  return h("div.center", ring(nodes.toSorted((a, b) => a.rack.localeCompare(b.rack))), h("div", h("h3", name), table(columns, nodes), key));
}

/** Chooses the keyspace whose ownership the ring shows. */
function keyspacePicker(change) {
  const select = h("select", { change });
  const element = h("label.inline", { hidden: true }, "Ownership of", select);
  async function refresh() {
    // A hanging disk stops this command, and the nodes must be shown all the same.
    const cluster = await command("describecluster", {}, AbortSignal.timeout(5000)).catch(() => null);
    if (!cluster) return;
    const names = cluster.keyspaces.filter((each) => !/Local/.test(each.replication_class) && !isSystemKeyspace(each.name)).map((each) => each.name);
    const chosen = select.value;
    patch(select, names.map((name) => h("option", { value: name }, name)));
    select.value = names.includes(chosen) ? chosen : (names.find((name) => !["admin", "config", "local"].includes(name)) ?? names[0]);
    element.hidden = names.length === 0;
  }
  return { element, refresh, chosen: () => select.value || undefined };
}

export function nodeCards(signal) {
  const spans = [["3600", "Up to an hour"], ["300", "Up to 5 minutes"]].map(([value, label]) => h("option", { value }, label));
  const span = h("select", { id: "span", "aria-label": "Time", change: () => refresh().catch(fail) }, spans);
  const shown = h("select", { id: "shown", "aria-label": "Node", change: draw });
  const picker = keyspacePicker(() => refresh().catch(fail));
  const list = card("ring", "Nodes", picker.element);
  const cards = charts.map((chart) => card(chart.id, chart.title));
  let nodes = [];

  function draw() {
    const chosen = nodes.find((node) => node.host_id === shown.value);
    patch(shown, h("option", { value: "" }, "All nodes"), nodes.map((node) => h("option", { value: node.host_id }, nodeLabel(node))));
    shown.value = chosen?.host_id ?? "";
    for (const [index, chart] of charts.entries()) cards[index].show(lineChart(chart, lines(chart, chosen ? [chosen] : nodes)));
  }

  async function refresh() {
    await picker.refresh();
    const [seconds, keyspace] = [span.value, picker.chosen()];
    const [status, statistics] = await Promise.all([command("status", { keyspace }), command("nodestats", { seconds }, signal)]);
    if (seconds !== span.value || keyspace !== picker.chosen()) return;
    const centers = dataCenters(status, statistics);
    list.show(h("div", { id: "nodes" }, centers.map(dataCenter)));
    nodes = centers.flatMap((center) => center.nodes);
    draw();
  }

  function fail(error) {
    for (const each of [list, ...cards]) each.fail(error);
  }

  poll(signal, 3000, refresh, fail);
  return [list.element, h("div.title", h("h2", "Charts"), h("div.tools", shown, span)), h("div.columns.three", cards.map((each) => each.element))];
}
