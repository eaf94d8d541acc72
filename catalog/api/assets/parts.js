// Small elements that several views use.

import { ApiError } from "./api.js";
import { byId, h, time } from "./dom.js";
import { currentRoute, href, navigate } from "./route.js";
import { ago, dateTime, sentence, visible } from "./format.js";

/** @typedef {"good" | "bad" | "warn" | "notice" | "stale" | "unknown"} Tone */

/** The server's clock minus the browser's. Ages must be right even if the browser's clock is not. */
let clockOffsetMs = 0;

/** @param {number} serverMs the current time on the server */
export function setClock(serverMs) {
  clockOffsetMs = serverMs - Date.now();
}

/** The current time on the server. */
export function now() {
  return Date.now() + clockOffsetMs;
}

/**
 * A time as its age, which is updated every second. An unknown time gives no element.
 * @param {string | number | null | undefined} moment RFC 3339 or Unix milliseconds
 */
export function age(moment) {
  const ms = new Date(moment ?? NaN).getTime();
  return Number.isNaN(ms) ? null : time(ms, ago, dateTime(ms), now());
}

/**
 * @param {Tone} tone
 * @param {string} text
 */
export function badge(tone, text) {
  return h("span", { class: "badge", "data-tone": tone }, text);
}

/**
 * @param {Tone} tone
 * @param {string} title
 * @param {...(Node | string | null)} details
 */
export function notice(tone, title, ...details) {
  return h("div", { class: "notice", "data-tone": tone }, h("strong", {}, visible(title)), " ", ...details);
}

/**
 * The server's warnings, each once.
 * @param {string[]} warnings
 */
export function warningNotices(warnings) {
  return [...new Set(warnings)].map((warning) => notice("warn", "Warning:", sentence(warning)));
}

/**
 * A failure, with a button to try again if that can help.
 * @param {unknown} error
 * @param {string} [advice] the next step if access was denied
 */
export function errorNotice(error, advice = "") {
  const status = error instanceof ApiError ? error.status : 0;
  const message = sentence(error instanceof Error ? error.message : String(error));
  const title = { 400: "Invalid request:", 403: "Access denied:", 404: "Not found:" }[status];
  const retry = h("button", { type: "button", class: "compact", onclick: () => navigate(href(currentRoute())) }, "Try again");
  const next = title ? status === 403 && advice : retry;
  const element = notice("bad", title ?? "The request failed:", message, next ? h("div", {}, next) : null);
  element.setAttribute("role", "alert");
  return element;
}

/**
 * The content of a view that has nothing to show.
 * @param {string} title
 * @param {string} detail
 */
export function empty(title, detail) {
  return h("div", { class: "empty" }, h("p", {}, h("strong", {}, visible(title))), h("p", {}, visible(detail)));
}

/**
 * A checkbox with its label.
 * @param {string} label
 * @param {(checked: boolean) => void} changed
 */
export function checkbox(label, changed) {
  const input = /** @type {HTMLInputElement} */ (h("input", { type: "checkbox", onchange: () => changed(input.checked) }));
  return h("label", {}, input, label);
}

/**
 * Reads a text to users of screen readers.
 * @param {string} text
 */
export function announce(text) {
  byId("announce").textContent = text;
}
