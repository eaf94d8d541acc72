// The response of /api/links, and the wording for each state.

import { dateTime, plural } from "./format.js";

/**
 * @typedef {"good" | "bad" | "warn" | "unknown" | "stale" | "none"} Tone
 * @typedef {{id: string, name: string, namespace: string, silent: boolean, lastHeartbeatMs?: number}} Cluster
 * @typedef {"role" | "phase" | "leader" | "verdict" | "observedAt" | "verdictAt"} TextField
 * @typedef {"lagSeconds" | "lagRevisions" | "headroomSeconds" | "missed" | "surplus" | "mismatched" | "waiting"} NumberField
 * @typedef {{tone: Tone, headline: string, explanation: string}} Summary
 */

/**
 * @typedef {object} Link
 * @property {string} namespace
 * @property {string} name
 * @property {Cluster} [cluster]
 * @property {string} health
 * @property {string} state
 * @property {string} reason
 * @property {{link?: string, primary?: string, standby?: string}} spec
 * @property {Partial<Record<TextField, string> & Record<NumberField, number>>} status
 */

/**
 * @typedef {object} Overview
 * @property {number} nowMs
 * @property {Record<string, number>} summary
 * @property {Link[]} links
 * @property {Cluster[]} clustersWithoutLinks
 */

/** @type {Record<string, [label: string, tone: Tone, advice?: string]>} */
const STATES = {
  NotConsistent: ["Not consistent", "bad", "Open this cluster's monitor, which lists the keys. Do not fail over while keys are missed."],
  SourceDemoted: ["Source demoted", "bad", "Point this standby's synchronizer at the new primary."],
  Paused: ["Paused", "bad", "Run “etcd-sync status” in this cluster for the full reason and the fix."],
  NoLeader: ["No leader", "bad", "Check the synchronizer's pods in this cluster."],
  NoStandby: ["No standby", "warn", "Run “etcd-sync rejoin” when the old primary is back."],
  Lagging: ["Lagging", "warn", "Check the network between the sites and the standby's disk."],
  LowHeadroom: ["Low headroom", "warn", "Reduce the lag, or make the primary keep more history."],
  Copying: ["Copying", "warn", "Wait. This cluster's monitor shows the progress."],
  CannotTell: ["Cannot tell", "unknown", "Open this cluster's monitor. If the primary is down, it shows what a failover would lose."],
  Silent: ["Silent", "stale", "Check the site, its agent and its path to the parent. The values below are the last known ones."],
  Stale: ["Stale", "stale", "Check the agent's log. Delete the Link if the agent no longer has a monitor."],
  Invalid: ["Invalid", "stale", "Inspect the Links in this namespace, and delete those that no agent maintains."],
  Consistent: ["Consistent", "good"],
  Primary: ["Primary", "good"],
};

/**
 * The label, colour and next step of a link's state.
 * @param {Link} link
 */
export function describe({ state }) {
  const [label, tone, advice] = STATES[state] ?? [state, "unknown"];
  return { label, tone, advice };
}

/**
 * The banner above the list.
 * @param {Overview} overview
 * @returns {Summary}
 */
export function summarize({ links, summary }) {
  if (links.length === 0) {
    return { tone: "none", headline: "No links yet", explanation: "Start an agent with --monitor in each standby cluster." };
  }
  const problems = links.filter((link) => link.health !== "healthy").map((link) => describe(link).label.toLowerCase());
  const explanation = [...new Set(problems)].map((label) => `${problems.filter((one) => one === label).length}\u00a0${label}`).join(" · ");
  const share = (/** @type {number} */ count) => `${count} of ${plural(links.length, "link")} ${count === 1 ? "is" : "are"}`;
  const unknown = summary.unknown ? `, ${summary.unknown} unknown` : "";
  if (summary.unhealthy) return { tone: "bad", headline: `${share(summary.unhealthy)} unhealthy${unknown}`, explanation };
  if (summary.unknown) return { tone: "unknown", headline: `${share(summary.unknown)} in an unknown state`, explanation };
  return { tone: "good", headline: `${share(links.length)} healthy`, explanation: "Every link has a current report without problems." };
}

/**
 * The last heartbeat of a silent agent.
 * @param {Cluster} cluster
 */
export function lastHeartbeat({ lastHeartbeatMs }) {
  return `Last heartbeat: ${lastHeartbeatMs === undefined ? "not known" : dateTime(lastHeartbeatMs)}`;
}
