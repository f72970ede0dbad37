// SPDX-License-Identifier: Apache-2.0
// A chart of lines over time.

import { h, seriesClass, svg, swatch } from "./dom.js";
import { bytes, clock } from "./format.js";

/** The time axis covers at least this many ms. */
const spanMin = 60000;
/** With more lines than this there is no legend. */
const namedMax = 8;

/** The next round number at or above `value`, in its largest unit if each is `base` times the one before. */
function ceiling(value, base) {
  const unit = base ** Math.floor(Math.log(value) / Math.log(base));
  const magnitude = unit * 10 ** Math.floor(Math.log10(value / unit));
  return magnitude * ([1, 2, 3, 4, 6, 8].find((factor) => factor * magnitude >= value) ?? 10);
}

/** Each line has a `name`, a `colour`, its `current` value, and `points` of `[time, value]`. A missing value is a gap. */
export function lineChart({ title, format, least }, lines) {
  const drawn = lines.filter((line) => line.points.length > 0);
  const end = drawn.length ? Math.max(...drawn.map((line) => line.points.at(-1)[0])) : Date.now();
  const span = Math.max(spanMin, ...drawn.map((line) => end - line.points[0][0]));
  const peaks = drawn.map((line) => Math.max(...line.points.map(([, value]) => value ?? 0)));
  const top = ceiling(Math.max(least, ...peaks), format === bytes ? 1024 : 10);
  const paths = drawn.flatMap(({ name, colour, points }) => {
    const steps = points.map(([time, value], place) => {
      if (value == null) return "";
      const point = `${(100 - ((end - time) / span) * 100).toFixed(2)} ${(100 - (value / top) * 100).toFixed(2)}`;
      // "h0" draws a lone sample as a dot.
      return points[place - 1]?.[1] != null ? `L${point}` : `M${point}h0`;
    });
    const dots = steps.filter((step, place) => step.startsWith("M") && !steps[place + 1]);
    return [["line", steps], ["dots", dots]].map(([kind, parts]) => svg(`path.${kind}.${seriesClass(colour)}`, { d: parts.join("") }, svg("title", name)));
  });
  const key = ({ name, colour, current }) => h("span", swatch(colour), name, h("b", current == null ? "–" : format(current)));
  const frame = { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": title };
  return [
    h("div.chart",
      h("div.y", h("span", format(top)), h("span", format(top / 2)), h("span", "0")),
      svg("svg", frame, svg("path.grid", { d: "M0 0H100M0 50H100M0 100H100" }), paths.reverse()),
      h("div.x", h("span", clock(end - span)), h("span", clock(end)))),
    lines.length <= namedMax && h("div.legend", lines.map(key)),
  ];
}
