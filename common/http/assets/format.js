// Formats text, counts and times.

/** Control characters, and invisible characters such as those that change the direction of text. */
export const INVISIBLE = /[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu;

const DATE_TIME = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "long" });

/**
 * Replaces invisible characters with escapes that YAML also understands, such as `\u001b`.
 * @param {unknown} text
 */
export function visible(text) {
  return String(text ?? "").replace(INVISIBLE, (character) => {
    const code = character.codePointAt(0) ?? 0;
    return code > 0xffff ? `\\U${code.toString(16).padStart(8, "0")}` : `\\u${code.toString(16).padStart(4, "0")}`;
  });
}

/**
 * A count with its noun: `1 line`, `1,200 lines`.
 * @param {number} count
 * @param {string} noun
 */
export function plural(count, noun) {
  return `${count.toLocaleString("en-US")} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * The time since a moment: `12 s ago`, `4 min ago`, `2 h 5 min ago`, `3 d ago`.
 * @param {number} thenMs
 * @param {number} nowMs
 */
export function ago(thenMs, nowMs) {
  const seconds = Math.max(0, Math.floor((nowMs - thenMs) / 1000));
  const [minutes, hours] = [Math.floor(seconds / 60), Math.floor(seconds / 3600)];
  if (seconds < 120) return `${seconds} s ago`;
  if (minutes < 60) return `${minutes} min ago`;
  return hours < 48 ? `${hours} h ${minutes % 60} min ago` : `${Math.floor(hours / 24)} d ago`;
}

/**
 * A date and time in the reader's time zone, which it names.
 * @param {number} ms
 */
export function dateTime(ms) {
  return DATE_TIME.format(ms);
}

/**
 * A message of the server as a sentence.
 * @param {string} message
 */
export function sentence(message) {
  return visible(/[.!?]$/.test(message) ? message : `${message}.`);
}
