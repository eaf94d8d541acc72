// The table of links. Rows are updated in place, so that a refresh keeps the focus and selected text.

import { byId, h, setChildren, setText } from "./dom.js";
import { ago, dateTime, visible } from "./format.js";
import { shape } from "./shapes.js";
import { describe, lastHeartbeat } from "./states.js";

/** @typedef {import("./states.js").Link} Link */

/** @type {Map<string, ReturnType<typeof createRow>>} */
let rows = new Map();

/**
 * Shows these links in this order.
 * @param {Link[]} links
 * @param {number} nowMs the hub's clock
 * @param {boolean} isLive false if the list may be out of date
 */
export function showRows(links, nowMs, isLive) {
  rows = new Map(links.map((link) => {
    const key = `${link.namespace}/${link.name}`;
    const row = rows.get(key) ?? createRow();
    row.update(link, nowMs, isLive);
    return [key, row];
  }));
  setChildren(byId("rows"), [...rows.values()].flatMap((row) => row.elements));
}

/**
 * Replaces only those children that differ.
 * @param {Element} parent
 * @param {Element[]} children
 */
export function updateChildren(parent, children) {
  setChildren(parent, children.map((child, index) => {
    const present = parent.children[index];
    return present?.isEqualNode(child) ? present : child;
  }));
}

function createRow() {
  const button = h("button", { type: "button", "aria-expanded": "false" });
  const namespace = h("p", { class: "muted small" });
  const header = h("th", { scope: "row" }, button, namespace);
  const main = h("tr", { class: "link" }, header);
  const list = h("dl");
  const details = h("tr", { class: "details", hidden: true }, h("td", { colspan: 6 }, list));
  /** @type {Link} */
  let shown;
  button.addEventListener("click", () => {
    details.hidden = !details.hidden;
    button.setAttribute("aria-expanded", String(!details.hidden));
    updateChildren(list, facts(shown));
  });

  /** @type {(link: Link, nowMs: number, isLive: boolean) => void} */
  const update = (link, nowMs, isLive) => {
    shown = link;
    const tone = isLive ? describe(link).tone : "stale";
    Object.assign(main.dataset, { tone, state: link.state });
    setText(button, visible(link.cluster?.name ?? "Not registered"));
    setText(namespace, link.namespace);
    updateChildren(main, [header, ...cells(link, tone, nowMs)]);
    if (!details.hidden) updateChildren(list, facts(link));
  };
  return { elements: [main, details], update };
}

/**
 * @param {Link} link
 * @param {import("./states.js").Tone} tone
 * @param {number} nowMs
 */
function cells(link, tone, nowMs) {
  const { spec, status, cluster } = link;
  const reason = cluster && link.state === "Silent" ? lastHeartbeat(cluster) : capitalize(link.reason);
  const names = [spec.primary, spec.standby].map((name) => h("bdi", {}, visible(name ?? "?")));
  const [from, to] = status.role === "primary" ? names.reverse() : names;
  const current = tone === "stale" ? undefined : status;
  return [
    h("td", {}, h("span", { class: "tone" }, shape(tone), describe(link).label), h("p", { class: "muted small" }, visible(reason))),
    h("td", { class: "pair" }, h("p", {}, from, " → ", to)),
    figure("lag", duration(current?.lagSeconds)),
    figure("headroom", duration(current?.headroomSeconds)),
    figure("checked", status.verdictAt && ago(Date.parse(status.verdictAt), nowMs)),
  ];
}

/**
 * @param {string} name
 * @param {string | undefined} text
 */
function figure(name, text) {
  return h("td", { class: `figure ${name}` }, text ?? h("span", { role: "img", title: "not known", "aria-label": "not known" }, "–"));
}

/** @param {Link} link */
function facts(link) {
  const { spec, status } = link;
  const time = (/** @type {string | undefined} */ text) => text && dateTime(Date.parse(text));
  const texts = { Reason: capitalize(link.reason), "Next step": describe(link).advice };
  const values = {
    "Missed keys": status.missed,
    "Surplus keys": status.surplus,
    "Mismatched values": status.mismatched,
    "Waiting objects": status.waiting,
    Verdict: status.verdict,
    Lag: duration(status.lagSeconds),
    "Revisions behind": status.lagRevisions,
    Headroom: duration(status.headroomSeconds),
    Link: spec.link,
    Role: status.role,
    Phase: status.phase,
    Leader: status.leader,
    Checked: time(status.verdictAt),
    Observed: time(status.observedAt),
    "Other cluster": spec.primary,
    "Cluster ID": link.cluster?.id,
  };
  const command = `kubectl -n ${link.namespace} get lnk${link.name === "*" ? "" : ` ${link.name} -o yaml`}`;
  return [
    ...Object.entries(texts).filter(([, text]) => text).map(([term, text]) => fact(term, visible(text), "wide")),
    ...Object.entries(values).map(([term, value]) => fact(term, visible(value?.toLocaleString("en-US") ?? "not known"))),
    fact("In the parent cluster", h("code", {}, command), "wide"),
  ];
}

/**
 * @param {string} term
 * @param {string | Node} value
 * @param {string} [width]
 */
function fact(term, value, width) {
  return h("div", { class: width }, h("dt", {}, term), h("dd", {}, value));
}

/** @param {number | undefined} seconds */
function duration(seconds) {
  return seconds === undefined ? undefined : ago(0, seconds * 1000).replace(" ago", "");
}

/** @param {string} text */
function capitalize(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
