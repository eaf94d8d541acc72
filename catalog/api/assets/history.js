// The retained versions of an object, each with its changes.

import { diffBlock, yamlBlock } from "./code.js";
import { h } from "./dom.js";
import { content, isMove, readVersions, versionOf } from "./objects.js";
import { badge, checkbox, empty, warningNotices } from "./parts.js";
import { dateTime, plural, visible } from "./format.js";

/** @typedef {import("./api.js").KubeObject} KubeObject */

const VERSIONS_AT_ONCE = 50;

/**
 * @param {import("./objects.js").Reference} reference
 * @param {AbortSignal} signal
 */
export async function historyTab(reference, signal) {
  const { versions, warnings } = await readVersions(reference, signal);
  const limits = "Old versions are kept for a limited time, and not for every kind.";
  if (versions.length === 0) {
    return [...warningNotices(warnings), h("div", { class: "card flush" }, empty("The catalog has no versions of this object.", limits))];
  }
  const list = h("div");
  const more = h("button", { type: "button", class: "compact" }, "Show older versions");
  const footer = h("div", { class: "bar" }, more);
  const extend = () => {
    const start = list.children.length;
    const added = versions
      .slice(start, start + VERSIONS_AT_ONCE)
      .map((version, index) => entry(version, versions[start + index + 1], versions[start + index - 1]));
    list.append(...added);
    footer.hidden = list.children.length === versions.length;
    return added[0];
  };
  more.addEventListener("click", () => extend().querySelector("summary")?.focus());
  extend().setAttribute("open", "");
  const caption = h("p", {}, h("strong", {}, plural(versions.length, "version")), h("span", { class: "muted" }, ` · ${limits}`));
  return [...warningNotices(warnings), h("div", { class: "card flush" }, h("div", { class: "bar" }, caption), list, footer)];
}

/**
 * One version. Its changes are computed when it is opened.
 * @param {KubeObject} version
 * @param {KubeObject | undefined} previous
 * @param {KubeObject | undefined} next
 */
function entry(version, previous, next) {
  const { syncedAt, endedAt, deleted, timeline, waiting } = versionOf(version);
  const moved = isMove(previous, version);
  /** @param {string | undefined} time */
  const format = (time) => (Number.isNaN(Date.parse(time ?? "")) ? "at an unknown time" : dateTime(Date.parse(time ?? "")));
  const badges = [
    !endedAt && badge("good", "Latest"),
    moved && badge("notice", waiting ? "Moved to waiting" : "Moved to live"),
    waiting && !moved && badge("notice", "Waiting"),
    deleted && !isMove(version, next) && badge("bad", `Deleted ${format(endedAt)}`),
    previous && versionOf(previous).deleted && !moved && badge("notice", "Created again"),
    previous && versionOf(previous).timeline !== timeline && badge("warn", "New timeline: etcd may have been restored"),
  ];
  const title = h("strong", {}, `Revision ${visible(version.metadata?.resourceVersion)}`);
  const summary = h("summary", {}, title, " ", h("span", { class: "muted" }, `seen ${format(syncedAt)}`), " ", ...badges);
  const details = h("details", { class: "version" }, summary);
  details.addEventListener("toggle", () => details.append(...changes(version, previous)), { once: true });
  return details;
}

/**
 * @param {KubeObject} version
 * @param {KubeObject | undefined} previous
 */
function changes(version, previous) {
  if (!previous) return [h("div", { class: "bar muted" }, "The oldest retained version"), yamlBlock(content(version))];
  const explanation = isMove(previous, version)
    ? "The object moved between waiting and live."
    : "The change may be in a redacted value, or in a field that the catalog omits.";
  const diff =
    diffBlock(content(previous, ["resourceVersion"]), content(version, ["resourceVersion"])) ??
    empty("No stored field changed.", explanation);
  const body = h("div", {}, diff);
  const whole = checkbox("Show the whole object", (checked) => body.replaceChildren(checked ? yamlBlock(content(version)) : diff));
  const caption = h("p", { class: "muted" }, `Changes since revision ${visible(previous.metadata?.resourceVersion)}`);
  return [h("div", { class: "bar" }, caption, whole), body];
}
