// The possible loss and the next step while the primary cannot be reached. Pure.

import { count, moment, plural } from "./text.js";

/** A check that ended longer before the last contact with the primary is too old, in ms. `failover` has the same limit. */
const AGE_MAX_MS = 15 * 60_000;

/**
 * @typedef {object} Loss the writes that a failover may lose, as the monitor sends it
 * @property {number} afterRevision
 * @property {number | null} afterMs
 * @property {number | null} knownRevisions
 *
 * @typedef {object} LastCheck
 * @property {number} endedMs
 * @property {number} missed
 * @property {boolean} complete whether the standby had everything that was compared
 */

/**
 * `Writes after 03:27:57 may be lost. None are known.`
 * @param {Loss} loss
 * @param {LastCheck | null} last
 * @param {number} nowMs
 */
export function lossWords({ afterRevision, afterMs, knownRevisions }, last, nowMs) {
  const after = afterMs === null ? `revision ${count(afterRevision)}` : moment(afterMs, nowMs);
  const risk = `Writes after ${after} may be lost.`;
  if (knownRevisions) return `${risk} The primary had at least ${plural(knownRevisions, "newer revision")}.`;
  if (last && !last.complete) return `${risk} The last check also found differences.`;
  return `${risk} ${knownRevisions === 0 ? "None are known." : "Their number is not known."}`;
}

/**
 * The failover command, and the sentence that introduces it.
 * @param {LastCheck | null} last
 * @param {number | null} contactMs the synchronizer's last contact with the primary
 * @param {string | null} prefix runs a command in this installation
 * @returns {{text: string, command: string}}
 */
export function nextStep(last, contactMs, prefix) {
  const text = `If the primary is down for its users too, fail over.${warning(last, contactMs)}`;
  return { text, command: prefix ? `${prefix} etcd-sync failover` : "etcd-sync failover" };
}

/**
 * @param {LastCheck | null} last
 * @param {number | null} contactMs
 */
function warning(last, contactMs) {
  if (!last || (contactMs ?? 0) - last.endedMs > AGE_MAX_MS) {
    return " There is no recent check, so the command asks how to continue.";
  }
  return last.missed > 0 ? " Keys are missed, so the command stops and lists the objects that would be deleted." : "";
}
