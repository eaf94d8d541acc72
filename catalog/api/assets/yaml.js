// Writes JSON values as YAML in the layout of kubectl.

import { INVISIBLE, visible } from "./format.js";

/**
 * One line: its indentation and list dashes, its key with the colon, and the rest.
 * @typedef {{indent: string, key: string, value: string}} Line
 */

/** Words that YAML 1.1 reads as booleans or null. */
const KEYWORDS = /^(y|n|yes|no|on|off|true|false|null)$/i;
/** Strings that need no quotes: they cannot be a number or a time, and contain no syntax. */
const PLAIN = /^([A-Za-z/_]|--[a-z]|[0-9a-f]{8}-[0-9a-f]{4}-|\d+[KMGTm]i?$)[\w./@=+,():; -]*$/;
/** YAML limits the length of a key without the `?` indicator. */
const KEY_LENGTH_MAX = 1000;

/**
 * The lines of a value, with sorted keys.
 * @param {unknown} value
 * @returns {Line[]}
 */
export function yamlLines(value) {
  /** @type {Line[]} */
  const lines = [];
  write(lines, value, "", "");
  return lines;
}

/**
 * The text of a line.
 * @param {Line} line
 */
export function lineText({ indent, key, value }) {
  return indent + key + value;
}

/**
 * Appends a value. Its first line starts with `indent`, which can end in list dashes, and then `key`.
 * @param {Line[]} lines
 * @param {unknown} value
 * @param {string} indent
 * @param {string} key
 */
function write(lines, value, indent, key) {
  const blank = " ".repeat(indent.length);
  const space = key ? " " : "";
  if (typeof value === "string" && fitsBlock(value)) {
    lines.push({ indent, key, value: space + (value.endsWith("\n") ? "|" : "|-") });
    const inner = key ? `${blank}  ` : blank;
    for (const text of value.replace(/\n$/, "").split("\n")) lines.push({ indent: text && inner, key: "", value: text });
  } else if (value === null || typeof value !== "object" || Object.keys(value).length === 0) {
    lines.push({ indent, key, value: space + scalar(value) });
  } else if (key) {
    lines.push({ indent, key, value: "" });
    write(lines, value, Array.isArray(value) ? blank : `${blank}  `, "");
  } else if (Array.isArray(value)) {
    value.forEach((item, index) => write(lines, item, `${index === 0 ? indent : blank}- `, ""));
  } else {
    const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
    entries.forEach(([name, member], index) => {
      const [start, quoted] = [index === 0 ? indent : blank, scalar(name)];
      if (quoted.length <= KEY_LENGTH_MAX) return write(lines, member, start, `${quoted}:`);
      lines.push({ indent: `${start}? `, key: quoted, value: "" });
      write(lines, member, `${blank}: `, "");
    });
  }
}

/**
 * Whether a literal block shows this string exactly.
 * @param {string} text
 */
function fitsBlock(text) {
  return text.includes("\n") && !/^\s| \n| $|\n\n$/.test(text) && text.replace(/[\n\t]/g, "").search(INVISIBLE) < 0;
}

/**
 * A scalar or an empty collection.
 * @param {unknown} value
 */
function scalar(value) {
  if (typeof value === "bigint") return String(value);
  const plain = typeof value === "string" && PLAIN.test(value) && !KEYWORDS.test(value) && !/: |[: ]$/.test(value);
  return plain ? value : visible(JSON.stringify(value));
}
