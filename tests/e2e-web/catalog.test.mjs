// The pure modules of the catalog's page.

import assert from "node:assert/strict";
import { test } from "node:test";
import { assetLoader } from "./assets.mjs";

const load = assetLoader("catalog/api/assets");
const { collapse, diffLines } = await load("diff.js");
const { ago, visible } = await load("format.js");
const { lineText, yamlLines } = await load("yaml.js");

const side = (edits, other) => edits.filter(({ sign }) => sign !== other).map(({ text }) => text);

/** The length of the longest common subsequence, by its definition. */
function common(a, b) {
  if (a.length === 0 || b.length === 0) return 0;
  return a[0] === b[0] ? 1 + common(a.slice(1), b.slice(1)) : Math.max(common(a.slice(1), b), common(a, b.slice(1)));
}

test("a difference has both texts and the fewest edits, for all texts of up to five lines", () => {
  const texts = Array.from({ length: 63 }, (_, index) => [...(index + 1).toString(2).slice(1)]);
  for (const before of texts) {
    for (const after of texts) {
      const edits = diffLines(before, after);
      assert.deepEqual([side(edits, "+"), side(edits, "-")], [before, after]);
      assert.equal(edits.length, before.length + after.length - common(before, after));
    }
  }
});

test("a difference of large unrelated texts is still correct", () => {
  const [before, after] = ["a", "b"].map((prefix) => Array.from({ length: 50_000 }, (_, index) => prefix + index));
  const edits = diffLines(before, after);
  assert.deepEqual([side(edits, "+"), side(edits, "-")], [before, after]);
});

test("lines far from a change are counted", () => {
  const shown = collapse(diffLines([..."abcdefgh"], [..."abcdXfgh"]), 1).map((line) => line.text ?? line);
  assert.deepEqual(shown, [3, "d", "e", "X", "f", 2]);
  assert.equal(collapse(diffLines([..."abc"], [..."abX"]), 1)[0].text, "a");
});

test("YAML has the layout of kubectl", () => {
  const object = { spec: { ports: [{ port: 80, name: "http" }], script: "a\nb\n", on: "yes" }, empty: {}, size: 2n ** 60n };
  const expected = ["empty: {}", "size: 1152921504606846976", "spec:", '  "on": "yes"', "  ports:", "  - name: http", "    port: 80", "  script: |", "    a", "    b"];
  assert.deepEqual(yamlLines(object).map(lineText), expected);
});

test("invisible characters become escapes", () => {
  assert.equal(visible("ä\n\u009b\u202e\u{e0041}😀"), "ä\\u000a\\u009b\\u202e\\U000e0041😀");
});

test("an age has at most two units, and is never negative", () => {
  const ages = [-5, 119, 120, 3660, 48 * 3600].map((seconds) => ago(0, seconds * 1000));
  assert.deepEqual(ages, ["0 s ago", "119 s ago", "2 min ago", "1 h 1 min ago", "2 d ago"]);
});
