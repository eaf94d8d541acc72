// The state of a pair that is not protected leads the page, whatever the last comparison found. Pure.

import { ago } from "./text.js";

/** The states whose headline has the age of the pause. */
const PAUSES = ["paused", "approval-pending"];
/**
 * The states that do not explain why a comparison fails. In the others, its error is a consequence of the state, and may
 * advise a wrong step. The timeline still shows it.
 */
const COMPARABLE = ["replicating", "unmonitored", "stalled", "synchronizer-stopped", ...PAUSES];

/**
 * @typedef {object} Headline
 * @property {"good" | "bad" | "warn" | "notice" | "unknown" | "stale" | "none"} tone
 * @property {string} title
 * @property {string} [spoken] the title without the parts that change every second
 * @property {string[]} lines
 *
 * @typedef {object} Observed
 * @property {import("./situation.js").Situation | null} [situation] null while the pair replicates
 * @property {{paused: {sinceMs: number} | null}} standby
 */

/**
 * Replaces the headline of the last comparison with the state of the pair. Differences stay visible below it.
 * @param {Headline} compared
 * @param {Observed} observed
 * @param {number} nowMs
 * @returns {Headline}
 */
export function withProtection(compared, { situation, standby }, nowMs) {
  if (!situation) return compared;
  if (situation.protected) return { tone: "notice", title: `Protected: ${situation.title}`, lines: [] };
  const spoken = `Not protected: ${situation.title}`;
  const title = standby.paused && PAUSES.includes(situation.name) ? `${spoken} (${ago(standby.paused.sinceMs, nowMs)})` : spoken;
  return { tone: "bad", title, spoken, lines: linesBelow(situation.name, compared) };
}

/**
 * What remains of the last comparison below the headline of a state.
 * @param {string} stateName
 * @param {Headline} compared
 * @returns {string[]}
 */
function linesBelow(stateName, { tone, title, lines }) {
  if (tone === "bad") return [`${title}.`, ...lines];
  if (tone !== "unknown") return [];
  // The first line of a failed comparison is its error.
  return COMPARABLE.includes(stateName) ? lines : lines.slice(1);
}
