// SPDX-License-Identifier: Apache-2.0
// The Tasks page: what this node is working on in the background.

import { command, poll } from "./api.js";
import { card, h, note, table, tiles } from "./dom.js";
import { bytes, count, duration, plural, timestamp } from "./format.js";

const groups = [
  ["compaction", "Compactions", "No compaction or flush is running on this node."],
  ["index", "Index builds", "No index or view is being built on this node."],
  ["repair", "Repairs", "No repair is running on this node."],
  ["stream", "Streams", "This node is not running a join, move, decommission, removal or rebuild."],
];

const historyColumns = [
  ["Finished", (row) => h("span.nowrap", timestamp(row.compacted_at))],
  ["Table", (row) => h("span.name", `${row.keyspace}.${row.table}`)],
  ["Kind", (row) => row.kind, "wide-only"],
  ["Shard", (row) => row.shard, "number wide-only"],
  ["Read", (row) => bytes(row.bytes_in), "number"],
  ["Written", (row) => bytes(row.bytes_out), "number"],
];

/** `first` is the task as this page first saw it, for an estimate where the node has none. */
function item(task, first) {
  const { completed, total, unit } = task;
  const advance = unit === first.unit ? completed - first.completed : 0;
  const left = task.seconds_left ?? (advance > 0 ? (((total - completed) / advance) * (Date.now() - first.time)) / 1000 : null);
  const amount = { bytes: `${bytes(completed)} of ${bytes(total)}`, ranges: `${count(completed)} of ${plural(total, "range")}` }[unit];
  const figures = [total > 0 && amount, task.bytes_per_second > 0 && `${bytes(task.bytes_per_second)}/s`].filter(Boolean);
  const estimate = left == null ? "estimating time left" : `${duration(left)} left`;
  return h("li.task",
    h("div", h("span.name", h("b", task.kind), " ", task.subject), h("b.nowrap", total > 0 && `${Math.floor((completed / total) * 100)}%`)),
    h("progress", total > 0 ? { value: completed, max: total } : {}),
    h("div.note", h("span", figures.join(" · ")), h("span.nowrap", task.is_paused ? "paused: the disk is full" : estimate)));
}

function summaries(compactions, network) {
  const pending = compactions.pending.reduce((sum, each) => sum + each.count, 0);
  return {
    compaction: `${count(pending)} running or pending, ${count(compactions.completed_count)} completed since the start.`,
    repair: `Scheduled repairs: ${plural(network.repairs_done, "range")} done, ${count(network.repairs_failed)} failed, ${count(network.repairs_overdue)} overdue.`,
    stream: network.waits_for && `Waiting: ${network.waits_for}`,
  };
}

/** `time` is in seconds since 1970, or missing. */
const ago = (time) => (time ? `${duration(Math.max(Date.now() / 1000 - time, 0))} ago` : "never");

const databaseColumns = [
  ["Database", (row) => h("span.name", row.name)],
  ["Can be restored from", (row) => h("span.nowrap", row.horizon == null ? "starting" : timestamp(row.horizon / 1000))],
  ["History", (row) => bytes(row.bytes), "number"],
];

export function tasksPage(signal) {
  const cards = groups.map(([id, title]) => card(id, title));
  const history = card("history", "Recent compactions");
  const backups = card("backups", "Backups");
  const sessions = card("sessions", "Transactions and change streams");
  let seen = new Map();
  async function refresh() {
    const [{ tasks }, compactions, network] = await Promise.all(["tasks", "compactionstats", "netstats"].map((name) => command(name)));
    seen = new Map(tasks.map((task) => [task.id, seen.get(task.id) ?? { ...task, time: Date.now() }]));
    const summary = summaries(compactions, network);
    groups.forEach(([id, , idle], index) => {
      const items = tasks.filter((task) => task.group === id).map((task) => item(task, seen.get(task.id)));
      cards[index].show(items.length ? h("ul", items) : h("p", idle), summary[id] && note(summary[id]));
    });
  }
  async function refreshHistory() {
    const { compactions } = await command("compactionhistory");
    history.show(compactions.length ? table(historyColumns, compactions.slice(0, 10)) : note("None since this node started."));
  }
  async function refreshBackups() {
    const state = await command("historystats");
    backups.show(
      tiles([["Last backup", ago(state.last_backup)], ["History saved", ago(state.followed_backup)]]),
      note("These are the backups that ran through this node."));
    sessions.show(
      tiles([["Open transactions", count(state.open_transactions)], ["Open change streams", count(state.open_change_streams)]]),
      state.databases.length ? table(databaseColumns, state.databases) : note("No database has a history."));
  }
  poll(signal, 3000, refreshBackups, (error) => {
    for (const each of [backups, sessions]) each.fail(error);
  });
  poll(signal, 1500, refresh, (error) => {
    for (const each of cards) each.fail(error);
  });
  poll(signal, 5000, refreshHistory, history.fail);
  return [h("div.columns", [...cards, backups, sessions].map((each) => each.element)), history.element];
}
