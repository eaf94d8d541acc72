// The dashboard: keeps the state that the monitor tells, and shows it on every event and every second.

import { showCharts } from "./charts.js";
import { checkEnded, setUpCheckNow, showCheckNow } from "./check_now.js";
import { connect } from "./connection.js";
import { refreshDifferences, setUpDifferences } from "./differences.js";
import { byId, setText, tick } from "./dom.js";
import { showLink } from "./link_view.js";
import { showResources } from "./resources.js";
import { ago, count, dateTime, plural } from "./text.js";
import { showTimeline } from "./timeline.js";
import { showVerdict } from "./verdict.js";

/** As many as the monitor itself keeps. */
const SAMPLES_MAX = 450;
const RESULTS_MAX = 1440;
/** An observation is out of date after this time, in ms. */
const OBSERVED_OLD_MS = 15_000;

/** @type {any} as /api/state tells it; null before the first */
let state = null;
/** @type {import("./verdict.js").Verdict | null} */
let verdict = null;
/** Since when the page has no connection, by this machine's clock. */
let lostMs = /** @type {number | null} */ (null);
/** The monitor's clock minus this machine's, in ms. */
let ahead = 0;

const nowMs = () => Date.now() + ahead;

const onEvent = {
  state(whole) {
    state = whole;
    verdict = null;
    ahead = whole.nowMs - Date.now();
    checkEnded();
    setText(byId("link-name"), whole.link);
    setText(byId("version"), `etcd-sync-monitor ${whole.version}, up since ${dateTime(whole.startedMs)}`);
    results();
  },
  observed({ observed, sample }) {
    state.observed = observed;
    // An observation is never from the future: a clock that was set is followed.
    if (observed) ahead = Math.max(ahead, observed.atMs - Date.now());
    if (sample) state.samples = [...state.samples, sample].slice(-SAMPLES_MAX);
  },
  verdict(sent) {
    // The advice in the rows depends on the state of the pair.
    if (verdict && verdict.title !== sent.title) refreshDifferences();
    verdict = sent;
  },
  running({ running }) {
    state.running = running;
  },
  result({ result, resources }) {
    state.results = [...state.results.filter((one) => one.id !== result.id), result].slice(-RESULTS_MAX);
    state.resources = resources;
    checkEnded(result);
    results();
  },
};

/** What changes only with a result. */
function results() {
  showTimeline(state.results);
  showResources(state.resources);
  refreshDifferences();
}

/** What changes with every event and every second. */
function present() {
  const now = nowMs();
  const lost = lostMs == null ? null : lostMs + ahead;
  const outdated = whyOutdated(now, lost);
  const old = outdated != null || !state?.observed;
  showVerdict(verdict, outdated, state?.standbyName ?? state?.link ?? "etcd-sync", now);
  showProgress(state?.observed?.standby.copied);
  showCheckNow(state, now, lost);
  showLink(state?.observed ?? null, now, old, state ?? {});
  showCharts(state, now, old);
  showConnection();
  tick(document, now);
}

function whyOutdated(now, lost) {
  if (lost != null) return `The connection to the monitor was lost ${ago(lost, now)}`;
  const atMs = state?.observed?.atMs ?? now;
  return now - atMs > OBSERVED_OLD_MS ? `The monitor last read the clusters ${ago(atMs, now)}` : null;
}

/** The progress of a copy. */
function showProgress(copied) {
  byId("verdict-progress").hidden = !(copied?.total > 0);
  if (!(copied?.total > 0)) return;
  Object.assign(byId("copy-progress"), { max: copied.total, value: copied.done });
  setText(byId("copy-text"), `${count(copied.done)} of ${plural(copied.total, "key")} copied`);
}

function showConnection() {
  const live = lostMs == null && state != null;
  byId("connection").dataset.state = live ? "live" : lostMs != null ? "lost" : "none";
  setText(byId("connection-text"), live ? "Live" : lostMs != null ? "Connection lost" : "Connecting");
  document.body.classList.toggle("lost", lostMs != null);
}

setText(byId("zone"), Intl.DateTimeFormat().resolvedOptions().timeZone);
setUpCheckNow(nowMs);
setUpDifferences(nowMs);
document.addEventListener("refresh", present);
setInterval(present, 1000);
present();
connect({
  onEvent(name, data) {
    if (name !== "state" && !state) return;
    onEvent[name](data);
    present();
  },
  onLost(ms) {
    lostMs = ms;
    present();
  },
});
