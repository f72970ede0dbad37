// SPDX-License-Identifier: Apache-2.0
// The pages of the manual that problems refer to. They are in the executable, so they match its release and need no internet.

import { failure, h, note, replace, table } from "./dom.js";

/** The pages that files.c embeds. */
const pages = ["cluster", "machines", "monitoring", "troubleshooting"];

const anchor = (heading) => heading.toLowerCase().replace(/[^\w -]/g, "").replaceAll(" ", "-");
const link = (page, section, text) => h("a", { href: `#/manual/${page}/${section}` }, text);

/** Turns each reference such as `'A bad disk' in docs/troubleshooting.md` into a link. */
export function withManualLinks(text) {
  return text.split(/('[^']+' in docs\/[\w-]+\.md)/).map((part) => {
    const [, heading, page] = part.match(/^'([^']+)' in docs\/([\w-]+)\.md$/) ?? [];
    return pages.includes(page) ? link(page, anchor(heading), heading) : part;
  });
}

/** Code, emphasis and links. A link to a page that is not embedded names its file instead. */
function inline(text, page) {
  return text.split(/(`[^`]+`|\[[^\]]+\]\([^)]+\)|\*\*[^*]+\*\*|\*\w[^*]*\*)/).map((part, index) => {
    if (index % 2 === 0) return part;
    if (part[0] === "`") return h("code", part.slice(1, -1));
    if (part[0] === "*") return h(part[1] === "*" ? "b" : "em", inline(part.replaceAll("*", ""), page));
    const [, label, file, section] = part.match(/^\[([^\]]+)\]\(([^#)]*)#?([^)]*)\)$/);
    const target = file.replace(/\.md$/, "") || page;
    return pages.includes(target) ? link(target, section, inline(label, page)) : [inline(label, page), h("span.dim", ` (${file})`)];
  });
}

/** A heading, example, table, list or paragraph of Markdown. */
function block(text, page) {
  const [, level, heading] = text.match(/^(#{1,6}) (.*)/) ?? [];
  if (heading) return h(`h${level.length}`, { id: `section-${anchor(heading)}` }, inline(heading, page));
  if (/^ *```/.test(text)) return h("pre", text.split("\n").slice(1, -1).join("\n"));
  if (text.startsWith("    ")) return h("pre", text.replace(/^ {4}/gm, ""));
  if (text.trimStart().startsWith("|")) {
    const [head, , ...rows] = text.trim().split("\n").map((line) => line.split(/(?<!\\)\|/).slice(1, -1).map((cell) => inline(cell, page)));
    return table(head.map((title, column) => [title, (row) => row[column]]), rows);
  }
  return text.split(/\n(?= *(?:-|\d+\.) )/).map((item) => h("p", inline(item.replace(/^ *- /, "• "), page)));
}

export function manualPage(signal, page, section) {
  const element = h("article.card.body", { id: "manual" }, note("Loading…"));
  async function load() {
    if (!pages.includes(page)) throw new Error(`The console has only these pages of the manual: ${pages.join(", ")}.`);
    const text = await (await fetch(`${page}.md`, { signal })).text();
    // A fenced example may contain empty lines. Any other block ends at the first.
    replace(element, text.match(/^ *```[\s\S]*?^ *```|^.+(\n.+)*/gm).map((each) => block(each, page)));
    document.getElementById(`section-${section}`)?.scrollIntoView();
  }
  load().catch((error) => replace(element, failure(error)));
  return element;
}
