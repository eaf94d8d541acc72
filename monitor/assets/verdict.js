// Shows the monitor's verdict and notices. The page adds only whether they are still current.

import { byId, h, setText, time } from "./dom.js";
import { commandBox } from "./difference_row.js";
import { shape } from "./shapes.js";
import { ago, count, dateTime, duration, endedMs, moment, sentence } from "./text.js";

/**
 * @typedef {import("./shapes.js").ShapeName} Tone
 *
 * @typedef {object} Result one comparison
 * @property {number} startedMs
 * @property {number} tookMs
 * @property {boolean} deep whether values were compared
 * @property {"checkpoint" | "head" | "promotion"} basis
 * @property {number} primaryRevision
 * @property {number} standbyRevision
 * @property {number} keysCompared
 *
 * @typedef {{tone: Tone, title: string, text: string}} Notice
 *
 * @typedef {object} Situation the advice of `etcd-sync status`
 * @property {string} summary
 * @property {string | null} evidence
 * @property {{when: string | null, steps: {action: string, text: string, command: string | null}[]}[]} choices
 *
 * @typedef {object} Verdict as monitor/src/verdict.rs sends it
 * @property {Tone} tone
 * @property {string} title
 * @property {string[]} lines
 * @property {Notice[]} notices
 * @property {Situation | null} [situation]
 * @property {Result | null} [completed]
 * @property {Result | null} [failed]
 * @property {number | null} [valuesMs]
 */

/** @type {Verdict} */
const WAITING = { tone: "none", title: "Waiting for the monitor", lines: ["Nothing is known yet."], notices: [] };
const BASIS = { checkpoint: "as of the checkpoint", head: "with the primary's newest revision", promotion: "at the time of the promotion" };
const UTC_TIME = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g;

/**
 * Shows the verdict. Called on every event and every second.
 * @param {Verdict | null} sent
 * @param {string | null} outdated the reason why it may be out of date
 * @param {string} name the name of the pair in the page's title
 * @param {number} nowMs the monitor's clock
 */
export function showVerdict(sent, outdated, name, nowMs) {
  const verdict = sent && outdated ? lastKnown(sent) : (sent ?? WAITING);
  byId("verdict").dataset.tone = verdict.tone;
  replaceIfChanged("verdict-shape", verdict.tone, () => [shape(verdict.tone)]);
  setText(byId("verdict-title"), verdict.title);
  if (sent) setText(byId("announce"), verdict.title);
  document.title = `${verdict.title} (${name})`;
  const lines = verdict.lines.map((line) => line.replace(UTC_TIME, (utc) => moment(Date.parse(utc), nowMs)));
  replaceIfChanged("verdict-lines", lines, () => lines.map((line) => h("p", {}, line)));
  replaceIfChanged("verdict-next", verdict.situation, () => (verdict.situation ? nextSteps(verdict.situation) : []));
  replaceIfChanged("facts", [verdict.completed, verdict.failed, verdict.valuesMs], () => facts(verdict, nowMs));
  const text = "The verdict below may be out of date. The page updates it automatically.";
  showNotices("notices-above", outdated ? [{ tone: "warn", title: outdated, text }] : []);
  showNotices("notices", verdict.notices);
}

/**
 * An old verdict is grey, and has no steps, because they may be wrong by now.
 * @param {Verdict} verdict
 * @returns {Verdict}
 */
function lastKnown(verdict) {
  return { ...verdict, tone: "stale", title: `Last known: ${verdict.title[0].toLowerCase()}${verdict.title.slice(1)}`, situation: null };
}

/**
 * Replaces the children of an element only if its data has changed, so that the focus and a selection stay.
 * @param {string} id
 * @param {unknown} data
 * @param {() => Element[]} build
 */
function replaceIfChanged(id, data, build) {
  const holder = byId(id);
  const shown = JSON.stringify([data]);
  if (holder.dataset.shown === shown) return;
  holder.dataset.shown = shown;
  holder.replaceChildren(...build());
}

/** @param {Situation} situation */
function nextSteps({ summary, evidence, choices }) {
  const steps = choices.flatMap(({ when, steps }) => steps.flatMap(({ action, text, command }, index) => [
    h("p", {}, index === 0 && when && h("strong", {}, `${when}: `), text),
    ...(command ? [commandBox(command, `the ${action}`)] : []),
  ]));
  return [h("p", {}, `${summary} ${evidence ?? ""}`), ...steps];
}

/**
 * The figures of the last comparison.
 * @param {Verdict} verdict
 * @param {number} nowMs
 */
function facts({ completed, failed, valuesMs }, nowMs) {
  /** @type {(name: string, value: string | Element) => HTMLElement} */
  const fact = (name, value) => h("div", {}, h("dt", {}, name), h("dd", {}, value));
  /** @type {(ms: number | null | undefined) => string | Element} */
  const when = (ms) => (ms == null ? "never" : time(ms, ago, dateTime(ms), nowMs));
  const times = [fact(failed ? "Last completed" : "Checked", when(completed && endedMs(completed)))];
  if (failed) times.unshift(fact("Last attempt", when(endedMs(failed))));
  if (!completed) return times;
  return [
    ...times,
    fact("Took", duration(completed.tookMs / 1000)),
    fact("Keys compared", count(completed.keysCompared)),
    fact("Primary revision", count(completed.primaryRevision)),
    fact("Standby revision", count(completed.standbyRevision)),
    fact("Compared", BASIS[completed.basis]),
    fact("All values compared", when(valuesMs)),
  ];
}

/**
 * A title can have an age, so it changes in place.
 * @param {string} id
 * @param {Notice[]} notices
 */
function showNotices(id, notices) {
  /** @type {(notice: Notice) => HTMLElement} */
  const build = ({ tone, text }) =>
    h("div", { class: "notice", "data-tone": tone }, shape(tone), h("div", {}, h("h2", { class: "notice-title" }), h("p", {}, sentence(text))));
  replaceIfChanged(id, notices.map(({ tone, text }) => [tone, text]), () => notices.map(build));
  notices.forEach(({ title }, index) => setText(byId(id).children[index].querySelector("h2"), title));
}
