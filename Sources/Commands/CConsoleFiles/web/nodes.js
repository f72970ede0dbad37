// SPDX-License-Identifier: Apache-2.0
// The figures and the history of every node, which the node that serves the page collects.

import { command, poll } from "./api.js";
import { lineChart } from "./chart.js";
import { card, h, patch, swatch, table } from "./dom.js";
import { bytes, compact, duration, latency, nodeLabel, percent, plural } from "./format.js";

const total = (counts) => Object.values(counts).reduce((sum, count) => sum + count, 0);
const rate = (name) => ({
  format: compact,
  least: 1,
  value: (sample) => total(sample[name]),
  details: [["CQL", (sample) => sample[name].cql], ["Documents", (sample) => sample[name].mongodb]],
});
const percentiles = ["p99", "p50"].map((name) => [name, (sample) => sample[name]]);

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

/** The data centers of a `status`, with a `colour` for each node. */
export function coloured(status) {
  let colour = 0;
  return status.data_centers.map((center) => ({ ...center, nodes: center.nodes.map((node) => ({ ...node, colour: colour++ })) }));
}

export function nodeName(node) {
  const mark = node.is_up ? swatch(node.colour) : h("span.swatch.down");
  return [h("span.nowrap", { title: node.host_id }, mark, nodeLabel(node)), node.name != null && h("span.dim", ` ${node.address}`)];
}

const outOf = (part, whole) => [part, h("span.dim.wide-only", ` of ${whole}`)];
const space = (used, size) => (used == null ? "–" : size ? outOf(bytes(used), bytes(size)) : bytes(used));
const figure = (read) => ({ report }) => (report?.latest ? read(report.latest, report) : "–");
const columns = [
  ["Node", nodeName],
  ["Version", (node) => node.report?.version ?? node.version ?? "–", "wide-only"],
  ["Uptime", (node) => (node.report ? duration(node.report.uptime_seconds) : h(`span.badge.${node.is_up ? "warning" : "critical"}`, node.error)), "nowrap"],
  ["Requests/s", figure((now) => compact(total(now.requests))), "number wide-only"],
  ["CPU", figure((now, { processors }) => outOf(percent(now.cpu_cores / processors), plural(processors, "core"))), "number"],
  ["Memory", figure((now, report) => space(now.memory_bytes, report.memory_limit_bytes)), "number"],
  ["Disk", figure((now, report) => space(now.disk_used_bytes, report.disk_size_bytes)), "number"],
  ["Free", (node) => space(node.report?.disk_free_bytes), "number wide-only"],
];

export function nodeCards(signal) {
  const spans = [["3600", "Up to an hour"], ["300", "Up to 5 minutes"]].map(([value, label]) => h("option", { value }, label));
  const span = h("select", { id: "span", "aria-label": "Time", change: () => refresh().catch(fail) }, spans);
  const shown = h("select", { id: "shown", "aria-label": "Node", change: draw });
  const list = card("nodes", "Nodes");
  const cards = charts.map((chart) => card(chart.id, chart.title));
  let nodes = [];

  function draw() {
    const chosen = nodes.find((node) => node.host_id === shown.value);
    patch(shown, h("option", { value: "" }, "All nodes"), nodes.map((node) => h("option", { value: node.host_id }, nodeLabel(node))));
    shown.value = chosen?.host_id ?? "";
    list.show(table(columns, nodes));
    for (const [index, chart] of charts.entries()) cards[index].show(lineChart(chart, lines(chart, chosen ? [chosen] : nodes)));
  }

  async function refresh() {
    const seconds = span.value;
    const [status, statistics] = await Promise.all([command("status"), command("nodestats", { seconds }, signal)]);
    if (seconds !== span.value) return;
    const reports = new Map(statistics.nodes.map((node) => [node.host_id, node]));
    nodes = coloured(status).flatMap((center) => center.nodes).map((node) => ({ ...node, error: "no answer", ...reports.get(node.host_id) }));
    draw();
  }

  function fail(error) {
    for (const each of [list, ...cards]) each.fail(error);
  }

  poll(signal, 3000, refresh, fail);
  return [list.element, h("div.title", h("h2", "Charts"), h("div.tools", shown, span)), h("div.columns.three", cards.map((each) => each.element))];
}
