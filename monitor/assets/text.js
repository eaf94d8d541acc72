// Words and figures as people read them. Pure: no page, no clock of its own.

export { dateTime, plural } from "./format.js";

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const ofYear = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });
const ofDay = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit" });

/** Keeps a figure and its unit on one line. */
const NB = "\u00a0";

/** What stands where a figure is not known. */
export const NOT_KNOWN = "not known";

/**
 * A whole number with separators.
 * @param {number | null | undefined} n
 */
export function count(n) {
  return n == null ? NOT_KNOWN : whole.format(n);
}

/**
 * A span of time: `0.3 s`, `12 s`, `4 min 10 s`, `2 h 5 min`, `3 d 4 h`.
 * @param {number | null | undefined} seconds
 */
export function duration(seconds) {
  if (seconds == null || !Number.isFinite(seconds)) return NOT_KNOWN;
  const s = Math.max(0, seconds);
  if (s === 0) return `0${NB}s`;
  if (s < 0.0995) return `${Math.round(s * 1000)}${NB}ms`;
  if (s < 9.95) return `${s.toFixed(1)}${NB}s`;
  if (Math.round(s) < 60) return `${Math.round(s)}${NB}s`;
  return two(Math.round(s));
}

/**
 * How long ago: `12 s ago`.
 * @param {number} thenMs
 * @param {number} nowMs
 */
export function ago(thenMs, nowMs) {
  const seconds = Math.max(0, Math.floor((nowMs - thenMs) / 1000));
  return `${seconds < 60 ? `${seconds}${NB}s` : two(seconds)} ago`;
}

/**
 * The time of day in the reader's zone: `15:29:55`.
 * @param {number} ms
 */
export function timeOfDay(ms) {
  return ofDay.format(new Date(ms));
}

/**
 * A time as short as it can be told: the time of day, and the day unless it is today.
 * @param {number} ms
 * @param {number} nowMs
 */
export function moment(ms, nowMs) {
  const day = ofYear.format(new Date(ms));
  return day === ofYear.format(new Date(nowMs)) ? timeOfDay(ms) : `${day}, ${timeOfDay(ms)}`;
}

/**
 * The end of a comparison.
 * @param {{startedMs: number, tookMs: number}} result
 */
export function endedMs(result) {
  return result.startedMs + result.tookMs;
}

/**
 * The reason why a cluster is not read.
 * @param {{unreadBecause?: "unreachable" | "other-cluster" | null}} side
 */
export function unread(side) {
  return side.unreadBecause === "other-cluster" ? "is not the recorded cluster" : "cannot be reached";
}

/**
 * A share as whole percent, never 100 before all is done: `41 %`.
 * @param {number} done
 * @param {number} total
 */
export function percent(done, total) {
  const share = total > 0 ? Math.min(1, done / total) : 0;
  return `${share < 1 ? Math.min(99, Math.floor(share * 100)) : 100}${NB}%`;
}

/**
 * The first letter made large.
 * @param {string} text
 */
export function sentence(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/**
 * Words of the monitor as a sentence of their own: with a full stop, whatever they came with.
 * @param {string} text
 */
export function stopped(text) {
  const trimmed = sentence(text.trim());
  return /[.!?…]$/.test(trimmed) ? trimmed : `${trimmed}.`;
}

function two(seconds) {
  const units = [["d", 86400], ["h", 3600], ["min", 60], ["s", 1]];
  const first = units.findIndex(([, size]) => seconds >= size);
  const [large, size] = units[first];
  const [small, rest] = units[first + 1];
  const left = Math.floor((seconds % size) / rest);
  return `${Math.floor(seconds / size)}${NB}${large}${left ? ` ${left}${NB}${small}` : ""}`;
}
