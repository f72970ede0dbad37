// SPDX-License-Identifier: Apache-2.0
// The list of keyspaces, with their availability, replication and size in the whole cluster.

import { command } from "./api.js";
import { h, note, table } from "./dom.js";
import { bytes, isSystemKeyspace, plural } from "./format.js";

/** Every keyspace with its replication, and a warning if nodes are missing from the sizes. */
export async function fetchKeyspaces(signal) {
  const [cluster, list] = await Promise.all(["describecluster", "keyspaces"].map((name) => command(name, {}, signal)));
  const definitions = new Map(cluster.keyspaces.map((each) => [each.name, each]));
  return {
    keyspaces: list.keyspaces.filter((each) => definitions.has(each.name)).map((each) => ({ ...definitions.get(each.name), ...each })),
    warning: list.uncounted_nodes > 0 && `The sizes lack ${plural(list.uncounted_nodes, "node")} that did not report.`,
  };
}

function writeAvailability(outage) {
  if (!outage) return h("span.badge.good", "Available");
  const cause = `Down, or with a full or failing disk: ${outage.down_replicas.join(", ")}`;
  return [h("span.badge.critical", outage.is_total ? "Writes fail" : "Some writes fail"), note(cause)];
}

function availability({ outage, write_outage: writeOutage }) {
  if (!outage) return writeAvailability(writeOutage);
  const cause = outage.down_replicas.length ? `Down: ${outage.down_replicas.join(", ")}` : "Too few nodes for its replication";
  return [h("span.badge.critical", outage.is_total ? "Unavailable" : "Partly unavailable"), note(cause)];
}

function replication({ name: keyspace, replication_class: strategy, options }) {
  // A system keyspace states Cassandra's replication for the sake of drivers, but is not stored by it.
  if (isSystemKeyspace(keyspace)) return "–";
  const factors = Object.entries(options).filter(([name]) => name !== "colocated").sort();
  const texts = factors.map(([name, factor]) => plural(Number(factor), "replica") + (name === "replication_factor" ? "" : ` in ${name}`));
  return [texts.join(", "), h("span.dim.wide-only", ` ${strategy}`)];
}

function placement({ name, replication_class: strategy, options, colocated_on: replicas }) {
  if (replicas) return `Colocated on ${replicas.join(", ")}`;
  // A node without a cluster has no ring, and so no list of replicas.
  if (options.colocated) return "Colocated";
  if (strategy === "LocalStrategy") return "Each node has its own";
  return isSystemKeyspace(name) ? "On every node" : "Spread over the ring";
}

const columns = [
  ["Name", (keyspace) => h("span.name", keyspace.name)],
  ["Status", availability],
  ["Replication", replication],
  ["Placement", placement, "wide-only"],
  ["On all nodes", (keyspace) => bytes(keyspace.tables.reduce((sum, each) => sum + each.bytes, 0)), "number wide-only"],
];

export const keyspaceTable = (keyspaces) => table(columns, keyspaces);
