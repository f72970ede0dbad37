// SPDX-License-Identifier: Apache-2.0
// Measurements as text. Stored values never pass through here.

const formats = {
  whole: new Intl.NumberFormat("en"),
  rounded: new Intl.NumberFormat("en", { maximumSignificantDigits: 3 }),
  compact: new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 }),
};

export const count = (number) => formats.whole.format(number);
export const compact = (number) => formats.compact.format(number);
export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
export const nodeLabel = (node) => node.name ?? node.address;
export const percent = (ratio) => `${formats.rounded.format(ratio * 100)}%`;
export const clock = (time) => new Date(time).toLocaleTimeString("en-GB");
export const timestamp = (time) => new Date(time).toLocaleString("sv");

export function bytes(number) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(number, 1)) / 10), units.length - 1);
  return `${formats.rounded.format(number / 1024 ** power)} ${units[power]}`;
}

export function latency(microseconds) {
  if (microseconds == null) return "–";
  const [divisor, unit] = microseconds < 999.5 ? [1, "µs"] : microseconds < 999500 ? [1e3, "ms"] : [1e6, "s"];
  return `${formats.rounded.format(microseconds / divisor)} ${unit}`;
}

export function duration(seconds) {
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  if (hours >= 24) return `${Math.floor(hours / 24)} d ${hours % 24} h`;
  if (hours > 0) return `${hours} h ${minutes % 60} min`;
  return minutes > 0 ? `${minutes} min` : `${Math.ceil(seconds)} s`;
}

export const isSystemKeyspace = (name) => /^system(_(auth|cluster_metadata|distributed|schema|traces|views|virtual_schema))?$/.test(name);

/** Where a token lies on the ring, from 0 to 1. */
export const tokenPosition = (token) => Number(token) / 2 ** 64 + 0.5;
