// What needs attention besides the verdict, most pressing first. Pure.

import { sitesOf } from "./sites.js";
import { ago, duration, plural, sentence, stopped, ticking } from "./text.js";

/** Below this much history left, in seconds, an interruption may cause a resync. */
export const HEADROOM_WARN_SECONDS = 120;
/** An observation older than this, in ms, is not the present any more. */
export const OBSERVED_OLD_MS = 15_000;

/**
 * What is wrong with a side that is not `reachable`.
 * @param {{unreadBecause?: "unreachable" | "other-cluster" | null}} side
 */
export function otherwise(side) {
  return side.unreadBecause === "other-cluster" ? "is not the recorded cluster" : "cannot be reached";
}

/**
 * Whether a switchover to another standby has demoted the source.
 * @param {any} observed
 */
export function isDemoted(observed) {
  return observed?.sourceRole?.state === "demoted";
}

/**
 * Whether the primary cannot be reached and this standby could take over. The verdict then reports it, and no notice does.
 * @param {any} observed
 * @param {number} nowMs
 */
export function isPrimaryDown(observed, nowMs) {
  if (!observed?.loss || nowMs - observed.atMs > OBSERVED_OLD_MS || isDemoted(observed)) return false;
  const { primary, standby } = observed;
  return !primary.reachable && otherwise(primary) === "cannot be reached" && standby.reachable && standby.role === "standby";
}

/**
 * The text for a lag without seconds, or null: the monitor has not seen this standby caught up.
 * @param {any} observed
 */
export function catchingUp(observed) {
  const { revisions = null, seconds = null } = observed?.lag ?? {};
  if (seconds != null || !(revisions > 0)) return null;
  return `catching up: ${plural(revisions, "revision")} behind, for an unknown time`;
}

/**
 * @typedef {object} Notice
 * @property {string} id
 * @property {"bad" | "warn" | "notice"} tone
 * @property {string} title
 * @property {string} text
 *
 * @param {any} state
 * @param {number} nowMs
 * @param {number | null} lostMs
 * @returns {Notice[]}
 */
export function noticesOf(state, nowMs, lostMs) {
  const all = [];
  if (lostMs != null) all.push(lost(state, nowMs, lostMs));
  const observed = state?.observed;
  if (!observed) return all;
  if (lostMs == null && nowMs - observed.atMs > OBSERVED_OLD_MS) {
    all.push({
      id: "blind", tone: "warn", title: `The monitor has not read the clusters for ${ticking((nowMs - observed.atMs) / 1000)}`,
      text: "Reachability, roles and lag below are out of date. Read the monitor's log.",
    });
  }
  const sites = sitesOf(state);
  all.push(...holdsLeft(observed), ...podBlockLeft(observed), ...workloadsLeft(observed));
  all.push(...source(observed), ...sides(observed, sites, nowMs));
  all.push(...link(observed, sites, nowMs), ...headroom(observed));
  return all;
}

function lost(state, nowMs, lostMs) {
  const since = ticking((nowMs - lostMs) / 1000);
  return {
    id: "lost", tone: "warn",
    title: `The connection to the monitor was lost ${since} ago`,
    text: state
      ? "The verdict below may be out of date. The page reconnects automatically."
      : "The page reconnects automatically.",
  };
}

/**
 * @param {{holds?: number | null, standby: {role: string | null}}} observed
 * @returns {Notice[]}
 */
function holdsLeft({ holds, standby }) {
  if (!holds || standby.role !== "primary") return [];
  return [{
    id: "holds", tone: "bad", title: `The promotion has not released ${plural(holds, "hold")}`,
    text: "These controllers do not run. If the promotion was interrupted, run its command again, or etcd-sync activate.",
  }];
}

/**
 * @param {{podBlock?: boolean | null, standby: {role: string | null}}} observed
 * @returns {Notice[]}
 */
function podBlockLeft({ podBlock, standby }) {
  if (!podBlock || standby.role !== "primary") return [];
  return [{
    id: "pod-block", tone: "bad", title: "The promotion has not lifted the pod block",
    text: "Copied workloads get no pods. If the promotion was interrupted, run its command again, or etcd-sync activate.",
  }];
}

/**
 * @typedef {{cause: string, count: number, workloads: string[]}} WorkloadGroup
 *
 * @param {{workloads?: {wanted: number, ready: number, notReady: WorkloadGroup[]} | null}} observed
 * @returns {Notice[]}
 */
function workloadsLeft({ workloads }) {
  if (!workloads || workloads.ready === workloads.wanted) return [];
  const causes = workloads.notReady.map(({ cause, count, workloads: names }) => {
    const more = count > names.length ? ` and ${count - names.length} more` : "";
    return `${sentence(cause)}: ${names.join(", ")}${more}.`;
  });
  return [{
    id: "workloads", tone: "bad", title: `${workloads.ready} of ${plural(workloads.wanted, "workload")} ready after the promotion`,
    text: `${causes.join(" ")} For the details, run etcd-sync status.`,
  }];
}

function source(observed) {
  const message = observed.sourceRole?.message;
  if (!message) return [];
  const [id, tone, title] = isDemoted(observed) ? ["demoted", "bad", "The source was demoted"] : ["source", "warn", "The source's role is unknown"];
  return [{ id, tone, title, text: stopped(message) }];
}

function sides(observed, sites, nowMs) {
  const all = [];
  const { primary, standby } = observed;
  if (!primary.reachable && !isPrimaryDown(observed, nowMs)) {
    const why = stopped(primary.error ?? "No reason was given");
    const away = otherwise(primary) === "cannot be reached";
    const arrives = away && standby.role !== "primary" ? "The standby receives no changes, and no" : "No";
    const below = away ? "Its revisions below are the last known values." : "The revisions below belong to the cluster that answers.";
    const text = `${why} ${arrives} check can run. ${below}`;
    all.push({ id: "primary", tone: "bad", title: `${sentence(sites.primary)} ${otherwise(primary)}`, text });
  }
  if (!standby.reachable) {
    const why = stopped(standby.error ?? "No reason was given");
    all.push({
      id: "standby", tone: "bad", title: `${sentence(sites.standby)} ${otherwise(standby)}`,
      text: `${why} Its role, phase and leader below are the last known values.`,
    });
  }
  return all;
}

function link({ standby, situation }, sites, nowMs) {
  if (standby.role === "primary") {
    return [{
      id: "promoted", tone: "notice", title: `${sentence(sites.standby)} is now the primary`,
      text: "No synchronizer can write to it any more. Checks compare both clusters at the time of the promotion.",
    }];
  }
  const all = [];
  if (standby.paused) {
    const since = ago(standby.paused.sinceMs, nowMs);
    all.push({
      id: "paused", tone: "bad", title: `Replication was paused ${since}`,
      text: `${stopped(standby.paused.why)} Reported by ${standby.paused.holder}.`,
    });
  }
  if (standby.reachable && standby.role == null) {
    // In any other state, a synchronizer would pause instead of starting a first sync.
    if (situation && situation.name !== "not-started") return all;
    all.push({
      id: "unused", tone: "notice", title: `Nothing was ever synchronized into ${sites.standby}`,
      text: "The first sync starts automatically when a synchronizer runs.",
    });
  } else if (standby.reachable && standby.leader == null) {
    all.push({
      id: "leader", tone: "bad", title: "No synchronizer is running",
      text: `No replica of etcd-sync is the leader, so ${sites.standby} receives no changes.`,
    });
  }
  return all;
}

function headroom({ headroom, standby }) {
  const left = headroom?.seconds;
  if (left == null || left >= HEADROOM_WARN_SECONDS || standby.role === "primary") return [];
  return [{
    id: "headroom", tone: "warn", title: `Only ${duration(left)} of history headroom`,
    text: "If replication is interrupted for longer than that, the primary's compaction passes the checkpoint and a resync follows.",
  }];
}
