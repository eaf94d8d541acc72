// Polls the hub and shows its links. The filters are kept in the URL, so that a view can be shared.

import { byId, h, setText } from "./dom.js";
import { dateTime, plural, sentence, visible } from "./format.js";
import { showRows, updateChildren } from "./rows.js";
import { shape } from "./shapes.js";
import { describe, lastHeartbeat, summarize } from "./states.js";

const REFRESH_MS = 3_000;
const TIMEOUT_MS = 10_000;

const filters = new URLSearchParams(location.search);
/** @type {HTMLButtonElement[]} */
const groups = [...byId("groups").children];
/** @type {import("./states.js").Overview | undefined} */
let overview;
/** The reason why the last request failed. */
let failure = "";

byId("search").value = filters.get("q") ?? "";
byId("search").addEventListener("input", () => setFilter("q", byId("search").value));
for (const button of groups) button.addEventListener("click", () => setFilter("health", button.value));
refresh();

async function refresh() {
  try {
    const response = await fetch("/api/links", { signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (response.ok) [overview, failure] = [await response.json(), ""];
    else if (response.status === 401) failure = "The token has changed. Reload the page to sign in";
    else failure = `The hub answered ${response.status}: ${(await response.text()).trim()}`;
  } catch {
    failure = "The hub does not answer";
  }
  setTimeout(refresh, REFRESH_MS);
  render();
}

/**
 * @param {string} name
 * @param {string} value
 */
function setFilter(name, value) {
  if (value) filters.set(name, value);
  else filters.delete(name);
  history.replaceState(null, "", `/?${filters}`.replace(/\?$/, ""));
  render();
}

function render() {
  const explanation = `${sentence(failure)}${overview ? " The list shows the last known state." : ""}`;
  showSummary(overview && !failure ? summarize(overview) : { tone: "stale", headline: "No current data", explanation });
  if (!overview) return;
  const { links, summary, nowMs } = overview;
  setText(byId("updated"), `Updated ${dateTime(nowMs)}`);
  for (const button of groups) {
    button.setAttribute("aria-pressed", String(button.value === (filters.get("health") ?? "")));
    setText(/** @type {Element} */ (button.lastElementChild), String(summary[button.value] ?? links.length));
  }
  const matching = links.filter(matches);
  byId("list").hidden = links.length === 0;
  byId("no-match").hidden = matching.length > 0;
  showRows(matching, nowMs, !failure);
  showOthers(overview.clustersWithoutLinks);
}

/** @param {import("./states.js").Link} link */
function matches(link) {
  const text = [link.cluster?.name, link.cluster?.id, link.namespace, describe(link).label, ...Object.values(link.spec)].join("\n");
  const query = (filters.get("q") ?? "").trim().toLowerCase();
  return (filters.get("health") || link.health) === link.health && text.toLowerCase().includes(query);
}

/** @param {import("./states.js").Summary} summary */
function showSummary({ tone, headline, explanation }) {
  document.title = `${headline} · etcd-sync fleet`;
  byId("summary").dataset.tone = tone;
  updateChildren(byId("summary-shape"), [shape(tone)]);
  setText(byId("headline"), headline);
  setText(byId("explanation"), explanation);
}

/** @param {import("./states.js").Cluster[]} clusters */
function showOthers(clusters) {
  const silent = clusters.filter((cluster) => cluster.silent).length;
  byId("others").hidden = clusters.length === 0;
  setText(byId("others-title"), `${plural(clusters.length, "cluster")} without a link${silent ? `, ${silent} silent` : ""}`);
  updateChildren(byId("others-list"), clusters.map((cluster) => {
    const note = ` ${cluster.namespace}${cluster.silent ? ` · Silent · ${lastHeartbeat(cluster)}` : ""}`;
    return h("li", {}, visible(cluster.name), h("span", { class: "muted small" }, note));
  }));
}
