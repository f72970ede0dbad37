// SPDX-License-Identifier: Apache-2.0
// The Cluster page: problems, the ring, and every node with its history.

import { command, poll } from "./api.js";
import { card, h, note, patch, table } from "./dom.js";
import { bytes, count, isSystemKeyspace, percent } from "./format.js";
import { coloured, nodeCards, nodeName } from "./nodes.js";
import { ring } from "./ring.js";

const nodeColumns = [
  ["Node", nodeName],
  ["Status", status],
  ["Rack", (node) => node.rack],
  ["Owns", (node) => percent(node.owns), "number"],
  ["Load", (node) => bytes(node.load), "number wide-only"],
  ["Tokens", (node) => count(node.tokens.length), "number wide-only"],
];

function status(node) {
  const isNormal = node.state === "normal";
  const text = (node.is_up ? "Up" : "Down") + (isNormal ? "" : `, ${node.state}`);
  return h(`span.badge.${!node.is_up ? "critical" : isNormal ? "good" : "warning"}`, text);
}

function dataCenter(center) {
  const nodes = center.nodes.sort((a, b) => a.rack.localeCompare(b.rack));
  const key = note("Outer arcs: nodes by ownership, grouped by rack. Inner arcs: token ranges by their first replica.");
  return h("div.center", ring(nodes), h("div", h("h3", center.name), table(nodeColumns, nodes), key));
}

function ringCard(signal) {
  const keyspace = h("select", { change: () => refresh().catch(view.fail) });
  const picker = h("label.inline", { hidden: true }, "Ownership of", keyspace);
  const view = card("ring", "Ring", picker);
  async function refresh() {
    const replicated = (await command("describecluster")).keyspaces.filter((each) => !/Local/.test(each.replication_class));
    const names = replicated.map((each) => each.name).filter((name) => !isSystemKeyspace(name));
    const chosen = keyspace.value;
    patch(keyspace, names.map((name) => h("option", { value: name }, name)));
    keyspace.value = names.includes(chosen) ? chosen : names[0];
    picker.hidden = names.length === 0;
    view.show(coloured(await command("status", { keyspace: keyspace.value || undefined })).map(dataCenter));
  }
  poll(signal, 2000, refresh, view.fail);
  return view.element;
}

function problemsCard(signal) {
  const view = card("problems", "Problems");
  const item = ({ severity, text, advice }) =>
    h("li", h(`span.badge.${severity === "critical" ? "critical" : "warning"}`, severity), h("div", h("p", text), note(advice)));
  async function refresh() {
    const { problems } = await command("doctor");
    view.show(h("ul.problems", problems.length ? problems.map(item) : h("li", h("span.badge.good", "healthy"), h("p", "No problems found."))));
  }
  poll(signal, 3000, refresh, view.fail);
  return view.element;
}

export const clusterPage = (signal) => [problemsCard(signal), ringCard(signal), nodeCards(signal)];
