// The clusters, and the age of their data.

import { get } from "./api.js";
import { byId, h } from "./dom.js";
import { age, badge, notice, now, setClock } from "./parts.js";
import { dateTime, sentence, visible } from "./format.js";

/**
 * @typedef {object} Cluster
 * @property {string} name
 * @property {"primary" | "standby" | null} alias
 * @property {"etcd" | "mirror" | "kubernetes"} source
 * @property {number} lastContactMs Unix milliseconds, or 0 if the cluster has never responded
 * @property {number} revision
 * @property {{done: number, total: number} | null} fill
 * @property {string | null} reason the reason why the data may differ from the cluster's objects
 */

/** An older state is not shown as current, even while a request for a newer one is still open. */
const TRUSTED_MS = 20_000;

/** @type {Cluster[]} */
let clusters = [];
let loadedMs = 0;
let failure = "";
let showsUnknown = false;

/** The clusters of the last successful request. */
export function knownClusters() {
  return clusters;
}

/** Reads and shows the clusters. Returns the user's name. After a failure, which it throws, their state is shown as unknown. */
export async function refreshClusters() {
  try {
    const { body } = await get("/clusters");
    setClock(body.now);
    [clusters, loadedMs, failure] = [body.clusters, body.now, ""];
    return String(body.user);
  } catch (error) {
    failure = error instanceof Error ? error.message : String(error);
    throw error;
  } finally {
    render();
  }
}

/** Shows the state as unknown once it is too old. */
export function expireClusters() {
  if (!showsUnknown && now() - loadedMs > TRUSTED_MS) render();
}

function render() {
  showsUnknown = failure !== "" || now() - loadedMs > TRUSTED_MS;
  let message = null;
  if (showsUnknown) {
    const since = loadedMs ? ` It was last read on ${dateTime(loadedMs)}.` : "";
    message = notice("warn", "The state of the clusters is unknown.", sentence(failure || "The catalog has not responded yet"), since);
  } else if (clusters.length === 0) {
    message = notice("notice", "No clusters.", "The catalog has not read a cluster yet, or you have access to none.");
  }
  // Screen readers read this region whenever it changes.
  const region = byId("clusters-notice");
  if (region.textContent !== (message?.textContent ?? "")) region.replaceChildren(message ?? "");
  byId("clusters").replaceChildren(...clusters.map(card));
}

/** @param {Cluster} cluster */
function card(cluster) {
  const [tone, state] = stateOf(cluster);
  const { name, alias, fill, lastContactMs, reason, revision, source } = cluster;
  const position = source === "kubernetes" ? "" : ` at revision ${revision}`;
  return h(
    "li",
    { class: "card cluster", "data-tone": tone },
    h("p", { class: "cluster-head" }, h("strong", {}, visible(name)), " ", h("span", { class: "muted" }, alias ?? ""), " ", badge(tone, state)),
    h("p", { class: "muted small" }, ...(lastContactMs ? ["Last seen ", age(lastContactMs), position] : ["Never seen"])),
    reason && h("p", { class: "small" }, sentence(`Reason: ${reason}`)),
    fill && fill.total > 0 && h("progress", { value: fill.done, max: fill.total, "aria-label": `Keys read from ${visible(name)}` }),
  );
}

/**
 * @param {Cluster} cluster
 * @returns {[import("./parts.js").Tone, string]}
 */
function stateOf({ reason, fill, source, lastContactMs }) {
  if (showsUnknown) return ["stale", "Unknown"];
  if (!reason) return ["good", "Current"];
  if (fill || source === "mirror") return ["notice", "Incomplete"];
  return ["warn", lastContactMs ? "Stale" : "No data"];
}
