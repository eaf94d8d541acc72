// The pure modules of the dashboard. Its verdicts are tested in monitor/src/verdict.

import assert from "node:assert/strict";
import { test } from "node:test";
import { assetLoader } from "./assets.mjs";

const load = assetLoader("monitor/assets");
const text = await load("text.js");
const { lagWords } = await load("charts.js");
const { rewindText } = await load("rewind.js");
const { pathsOf, roundUp, runsOf, spanOf } = await load("chart.js");

/** Units hang on their figures by a no-break space. */
const plain = (words) => words.replaceAll("\u00a0", " ");
const NOW = 1_800_000_000_000;

test("the card of the lag says why its time is not known", () => {
  const observed = (revisions, primary = { reachable: true }) => ({ primary, standby: { reachable: true }, lag: { revisions, seconds: null } });
  const words = { value: "Not known", note: "catching up: 812 revisions behind, for an unknown time", tone: "warn" };
  assert.deepEqual(lagWords(observed(812), false), words);
  assert.equal(lagWords(observed(812), true).tone, "old");
  assert.equal(lagWords(observed(0), false).tone, "plain");
  const other = observed(null, { reachable: false, unreadBecause: "other-cluster" });
  assert.equal(lagWords(other, false).note, "the primary is not the recorded cluster");
});

test("figures", () => {
  assert.equal(text.count(12345), "12,345");
  assert.equal(text.count(null), "not known");
  assert.equal(text.plural(1, "key"), "1 key");
  const durations = [[0, "0 s"], [0.04, "40 ms"], [0.3, "0.3 s"], [9.96, "10 s"], [59.7, "1 min"], [250, "4 min 10 s"], [7500, "2 h 5 min"], [86400, "1 d"]];
  for (const [seconds, words] of durations) assert.equal(plain(text.duration(seconds)), words);
  assert.equal(plain(text.ago(NOW - 59_900, NOW)), "59 s ago");
  assert.equal(plain(text.ago(NOW - 12_900, NOW)), "12 s ago");
  assert.equal(plain(text.ago(NOW + 500, NOW)), "0 s ago", "clocks differ a little");
  assert.equal(plain(text.percent(99_999, 100_000)), "99 %");
  assert.equal(text.stopped("the primary is away"), "The primary is away.");
});

test("a curve has gaps where nothing is known", () => {
  const points = [1, 2, null, 4].map((value, index) => ({ atMs: NOW + 2000 * index, value }));
  assert.deepEqual(runsOf(points).map((run) => run.length), [2, 1]);
  const apart = [{ atMs: NOW, value: 1 }, { atMs: NOW + 60_000, value: 1 }];
  assert.equal(runsOf(apart).length, 2, "the monitor was away in between");
  const { line } = pathsOf(points, NOW + 6000, 60_000, 4);
  assert.equal(line.match(/M/g).length, 2);
  assert.deepEqual([spanOf([], NOW), spanOf(apart, NOW + 70_000), spanOf(apart, NOW + 3_600_000)], [60_000, 120_000, 900_000]);
  assert.deepEqual([roundUp(0.3), roundUp(61), roundUp(90_000)], [0.5, 120, 172_800]);
});

test("the rewind row shows the earliest moment and what limits it", () => {
  const reach = { enabled: true, earliest: { revision: 7, atMs: NOW }, pausedKinds: [], fullMs: null };
  const earliest = `back to ${text.dateTime(NOW)}`;
  assert.equal(rewindText(reach), earliest);
  assert.equal(rewindText({ ...reach, pausedKinds: ["secrets"] }), `${earliest}, except for the paused secrets`);
  assert.equal(rewindText({ ...reach, earliest: null, fullMs: NOW }), "not possible now; the undo log reached its size limit");
  assert.equal(rewindText({ ...reach, enabled: false }), "off");
});
