// SPDX-License-Identifier: Apache-2.0
// Live charts of this node's requests, from the differences of its counters.

import { command, poll } from "./api.js";
import { card, h, note, seriesClass, svg, swatch } from "./dom.js";
import { clock, compact, latency } from "./format.js";

const interval = 2000;
/** The time axis grows from the first to the second, in ms. */
const [spanMin, spanMax] = [60000, 300000];

const byProtocol = (figure) => [["CQL", (sample) => sample[figure].cql ?? 0], ["Documents", (sample) => sample[figure].mongodb ?? 0]];
const charts = [
  { id: "requests", title: "Requests per second", format: compact, least: 1, series: byProtocol("requests") },
  { id: "latency", title: "Latency", format: latency, least: 100, series: [["p50", (sample) => sample.p50], ["p99", (sample) => sample.p99]] },
  { id: "errors", title: "Errors per second", format: compact, least: 1, series: byProtocol("errors") },
];
const samples = [];
let redraw = () => {};
let fail = () => {};

/** In microseconds, interpolated within its bucket; null without requests. */
function percentile(buckets, bounds, share) {
  let rank = share * buckets.reduce((sum, count) => sum + count, 0);
  if (rank === 0) return null;
  for (const [index, upper] of bounds.entries()) {
    const lower = bounds[index - 1] ?? 0;
    if (rank <= buckets[index]) return (lower + ((upper - lower) * rank) / buckets[index]) * 1e6;
    rank -= buckets[index];
  }
  return bounds.at(-1) * 1e6;
}

function difference(before, after) {
  const seconds = (after.uptime_milliseconds - before.uptime_milliseconds) / 1000;
  const sample = { time: Date.now(), requests: {}, errors: {} };
  const buckets = new Array(after.bucket_seconds.length + 1).fill(0);
  for (const [statistics, sign] of [[after, 1], [before, -1]]) {
    for (const operation of statistics.operations) {
      for (const name of ["requests", "errors"]) {
        sample[name][operation.protocol] = (sample[name][operation.protocol] ?? 0) + sign * operation[name];
      }
      for (const [index, count] of operation.buckets.entries()) buckets[index] += sign * count;
    }
  }
  for (const counts of [sample.requests, sample.errors]) for (const protocol in counts) counts[protocol] /= seconds;
  const [p50, p99] = [0.5, 0.99].map((share) => percentile(buckets, after.bucket_seconds, share));
  return { ...sample, p50, p99 };
}

/** Collects samples whichever page is open. */
export function watchRequests(signal) {
  let before;
  async function refresh() {
    const after = await command("requeststats");
    // A restart resets the counters.
    if (before && after.uptime_milliseconds > before.uptime_milliseconds) samples.push(difference(before, after));
    before = after;
    while (samples[0]?.time < Date.now() - spanMax) samples.shift();
    redraw();
  }
  poll(signal, interval, refresh, (error) => {
    before = undefined;
    fail(error);
  });
}

/** The next round number at or above `value`. */
function ceiling(value) {
  const magnitude = 10 ** Math.floor(Math.log10(value));
  return magnitude * [1, 2, 3, 4, 6, 8, 10].find((factor) => factor * magnitude >= value);
}

function draw({ title, series, format, least }) {
  const end = samples.at(-1)?.time ?? Date.now();
  const span = Math.max(spanMin, end - (samples[0]?.time ?? end));
  const top = ceiling(Math.max(least, ...series.flatMap(([, value]) => samples.map((sample) => value(sample) ?? 0))));
  const lines = series.map(([, value], index) => {
    const steps = samples.map((sample, place) => {
      if (value(sample) == null) return "";
      const last = samples[place - 1];
      const continues = last && value(last) != null && sample.time - last.time < 5 * interval;
      const point = `${(100 - ((end - sample.time) / span) * 100).toFixed(2)} ${(100 - (value(sample) / top) * 100).toFixed(2)}`;
      // "h0" draws a lone sample as a dot.
      return continues ? `L${point}` : `M${point}h0`;
    });
    return svg(`path.line.${seriesClass(index)}`, { d: steps.join("") });
  });
  const legend = series.map(([name, value], index) => h("span", swatch(index), name, h("b", samples.length ? format(value(samples.at(-1))) : "–")));
  const frame = { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": title };
  return [
    h("div.legend", legend),
    h("div.chart",
      h("div.y", h("span", format(top)), h("span", format(top / 2)), h("span", "0")),
      svg("svg", frame, svg("path.grid", { d: "M0 0H100M0 50H100M0 100H100" }), lines.reverse()),
      h("div.x", h("span", clock(end - span)), h("span", clock(end)))),
  ];
}

export function chartCards() {
  const cards = charts.map((chart) => card(chart.id, chart.title, note("this node")));
  redraw = () => {
    for (const [index, each] of cards.entries()) each.show(draw(charts[index]));
  };
  fail = (error) => {
    for (const each of cards) each.fail(error);
  };
  redraw();
  return h("div.columns.three", cards.map((each) => each.element));
}
