// SPDX-License-Identifier: Apache-2.0
// A table's SSTables: a row for each level, with the tokens from left to right.

import { h, note, seriesClass, svg, swatch } from "./dom.js";
import { bytes, count, plural, tokenPosition } from "./format.js";

function level(number, files, noun) {
  // Files that overlap go into different lanes.
  const laneEnds = [];
  const bars = files.map((file) => ({ file, from: tokenPosition(file.first_token), to: tokenPosition(file.last_token) }));
  for (const bar of bars.sort((a, b) => a.file.shard - b.file.shard || a.from - b.from || a.file.number - b.file.number)) {
    const free = laneEnds.findIndex((end) => end < bar.from);
    bar.lane = free < 0 ? laneEnds.length : free;
    laneEnds[bar.lane] = bar.to;
  }
  const pitch = laneEnds.length <= 12 ? 22 : Math.max(3, Math.floor(264 / laneEnds.length));
  const shapes = bars.map(({ file, from, to, lane }) => {
    const width = Math.max(to - from, 0.004);
    const x = Math.min(from, 1 - width);
    const text = `SSTable ${file.number}, shard ${file.shard}: ${bytes(file.bytes)}, ${plural(file.rows, noun)}`;
    return svg(`g.sstable.${seriesClass(file.shard)}`,
      svg("title", `${text}\ntokens ${file.first_token} to ${file.last_token}`),
      svg("rect", { x: `${x * 100}%`, width: `${width * 100}%`, y: lane * pitch + 1, height: pitch - Math.ceil(pitch / 6), rx: 3 }),
      pitch === 22 && width > 0.2 && svg("text", { x: `${(x + width / 2) * 100}%`, y: lane * pitch + 14 }, bytes(file.bytes)));
  });
  const size = bytes(files.reduce((sum, file) => sum + file.bytes, 0));
  const frame = { height: laneEnds.length * pitch, role: "img", "aria-label": `Level ${number}: ${plural(files.length, "SSTable")}` };
  return h("div.level", h("div", h("b", `Level ${number}`), note(`${plural(files.length, "file")}, ${size}`)), svg("svg", frame, shapes));
}

/** `noun` is "row" or "document". */
export function sstableMap({ sstables, count: total }, noun) {
  if (total === 0) return note("No SSTables on this node yet. They appear when a memtable is flushed.");
  const distinct = (name) => [...new Set(sstables.map((file) => file[name]))].sort((a, b) => a - b);
  return [
    h("div.legend", distinct("shard").map((shard) => h("span", swatch(shard), `Shard ${shard}`))),
    distinct("level").map((number) => level(number, sstables.filter((file) => file.level === number), noun)),
    h("div.level.axis", h("div"), h("div.x", h("span", "−2", h("sup", "63")), h("span", "token 0"), h("span", "2", h("sup", "63")))),
    total > sstables.length && note(`These are the largest ${count(sstables.length)} of ${count(total)} SSTables.`),
  ];
}
