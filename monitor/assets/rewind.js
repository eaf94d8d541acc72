// The earliest moment that `etcd-sync rewind` can restore.

import { NOT_KNOWN, dateTime } from "./text.js";

/**
 * @typedef {object} Reach
 * @property {boolean} enabled
 * @property {{revision: number, atMs: number} | null} earliest
 * @property {string[]} pausedKinds
 * @property {number | null} fullMs
 */

/**
 * @param {Reach | null | undefined} reach
 * @returns {string}
 */
export function rewindText(reach) {
  if (!reach) return NOT_KNOWN;
  if (!reach.enabled) return "off";
  const except = reach.pausedKinds.length > 0 ? `, except for the paused ${reach.pausedKinds.join(", ")}` : "";
  const text = reach.earliest ? `back to ${dateTime(reach.earliest.atMs)}${except}` : "not possible now";
  return reach.fullMs == null ? text : `${text}; the undo log reached its size limit`;
}
