// Shows YAML and differences.

import { collapse, diffLines } from "./diff.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { lineText, yamlLines } from "./yaml.js";

/** Longer texts are shown without colours, because an element for each line would make the page slow. */
const STYLED_LINES_MAX = 5000;
const CONTEXT_LINES = 4;

/**
 * An object as YAML.
 * @param {unknown} object
 */
export function yamlBlock(object) {
  const lines = yamlLines(object);
  if (lines.length > STYLED_LINES_MAX) return h("pre", { class: "code" }, `${lines.map(lineText).join("\n")}\n`);
  const nodes = lines.flatMap(({ indent, key, value }) => [indent, key && h("span", { class: "key" }, key), `${value}\n`]);
  return h("pre", { class: "code" }, ...nodes);
}

/**
 * The changed lines between two objects, or null if there are none.
 * @param {unknown} before
 * @param {unknown} after
 */
export function diffBlock(before, after) {
  const edits = diffLines(yamlLines(before).map(lineText), yamlLines(after).map(lineText));
  if (edits.every(({ sign }) => sign === " ")) return null;
  const lines = collapse(edits, CONTEXT_LINES);
  /** @param {(typeof lines)[number]} line */
  const text = (line) => (typeof line === "number" ? `⋯ ${plural(line, "identical line")}\n` : `${line.sign} ${line.text}\n`);
  if (lines.length > STYLED_LINES_MAX) return h("pre", { class: "code" }, lines.map(text).join(""));
  const tags = { " ": "span", "-": "del", "+": "ins" };
  const nodes = lines.map((line) => (typeof line === "number" ? h("span", { class: "gap" }, text(line)) : h(tags[line.sign], {}, text(line))));
  return h("pre", { class: "code diff" }, ...nodes);
}
