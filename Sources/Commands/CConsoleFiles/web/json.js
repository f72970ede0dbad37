// SPDX-License-Identifier: Apache-2.0
// JSON for stored values. JSON.parse would round 64-bit numbers and decimals, and reorder fields whose names are numbers.

/** A number, as the node wrote it. */
export class Digits {
  constructor(text) {
    this.text = text;
  }

  toString() {
    return this.text;
  }
}

/** Parses the node's JSON, which is well-formed. Objects become Maps, and numbers Digits. */
export function parse(text) {
  const token = /[\s,:]*([[\]{}"]|[^\s,\]}]+)/y;
  const end = Symbol();

  function string() {
    const start = token.lastIndex;
    let index = start;
    while (index < text.length && text[index] !== '"') index += text[index] === "\\" ? 2 : 1;
    token.lastIndex = index + 1;
    return JSON.parse(text.slice(start - 1, index + 1));
  }

  function value() {
    const [, word] = token.exec(text);
    if (word === '"') return string();
    if (word === "]" || word === "}") return end;
    if (word !== "[" && word !== "{") return /^[tfn]/.test(word) ? JSON.parse(word) : new Digits(word);
    const members = [];
    for (let next = value(); next !== end; next = value()) members.push(word === "[" ? next : [next, value()]);
    return word === "[" ? members : new Map(members);
  }

  return value();
}

export function stringify(value) {
  if (value instanceof Map) return `{${[...value].map(([name, member]) => `${JSON.stringify(name)}: ${stringify(member)}`).join(", ")}}`;
  if (Array.isArray(value)) return `[${value.map(stringify).join(", ")}]`;
  return value instanceof Digits ? value.text : JSON.stringify(value);
}
