// The view of one object: its heading, its tabs and its YAML.

import { yamlBlock } from "./code.js";
import { differenceTab } from "./difference.js";
import { h } from "./dom.js";
import { historyTab } from "./history.js";
import { resolveKind } from "./kinds.js";
import { content, flagOf, readObject, readVersions, versionOf } from "./objects.js";
import { age, announce, empty, errorNotice, notice, now, warningNotices } from "./parts.js";
import { href, searchOf } from "./route.js";
import { sentence, visible } from "./format.js";

/** @typedef {import("./route.js").Route} Route */

const TABS = [
  { id: "", label: "YAML", view: yamlTab },
  { id: "history", label: "History", view: historyTab },
  { id: "difference", label: "Difference", view: differenceTab },
];

/**
 * The name and place of a route's object, and its tabs.
 * @param {Route} route
 */
export function objectHead(route) {
  const { cluster, resource, namespace, name } = parse(route);
  const place = `${resource} ${namespace ? `in the namespace ${namespace} of` : "in"} ${cluster}`;
  const tabs = TABS.map((tab) => {
    const attributes = { href: href({ ...route, tab: tab.id }), "aria-current": tab === tabOf(route) && "page", "data-focus": tab.label };
    return h("a", attributes, tab.label);
  });
  const title = h("h1", { id: "object-heading", tabindex: -1 }, visible(name));
  return [
    h("a", { href: href(searchOf(route)) }, "← Back to the results"),
    h("div", { class: "object-title" }, title, h("p", { class: "muted" }, visible(place))),
    h("nav", { class: "tabs", "aria-label": "Views of the object" }, ...tabs),
  ];
}

/**
 * The content of a route's tab, or the reason why there is none.
 * @param {Route} route
 * @param {AbortSignal} signal
 * @returns {Promise<HTMLElement[]>}
 */
export async function objectBody(route, signal) {
  const { resource, ...place } = parse(route);
  if (!place.cluster || !place.name) return [notice("bad", "Invalid link:", "the object must be CLUSTER/RESOURCE/NAMESPACE/NAME.")];
  try {
    return await tabOf(route).view({ ...place, kind: await resolveKind(resource) }, signal, route);
  } catch (error) {
    return [errorNotice(error)];
  }
}

/** @param {Route} route */
function parse(route) {
  const [cluster, resource = "", namespace = "", ...name] = route.object.split("/");
  return { cluster, resource, namespace, name: name.join("/") };
}

/** @param {Route} route */
function tabOf(route) {
  return TABS.find(({ id }) => id === route.tab) ?? TABS[0];
}

/**
 * The current object, or else its last version.
 * @param {import("./objects.js").Reference} reference
 * @param {AbortSignal} signal
 */
async function yamlTab(reference, signal) {
  const current = await readObject(reference, signal);
  const object = current.object ?? (await readVersions(reference, signal)).versions[0];
  const notices = warningNotices(current.warnings);
  if (!object) {
    const missing = empty(`The catalog has no such object in ${reference.cluster}.`, "Its history has none either.");
    return [...notices, h("div", { class: "card flush" }, missing)];
  }
  const flag = flagOf(object);
  if (flag) notices.push(notice("warn", "Only the metadata is known:", sentence(flag.reason)));
  if (current.waiting) notices.push(notice("notice", "Waiting.", "This object becomes active when the cluster is promoted."));
  if (!current.object && versionOf(object).deleted) {
    notices.push(notice("notice", "Deleted.", "The catalog saw the deletion ", age(versionOf(object).endedAt), ". This is the last version."));
  }
  const yaml = yamlBlock(content(object));
  const facts = [`Revision ${visible(object.metadata?.resourceVersion)} · read `, age(now()), ". Redacted values are empty."];
  const bar = h("div", { class: "bar" }, h("p", { class: "muted" }, ...facts), copyButton(yaml));
  return [...notices, h("div", { class: "card flush" }, bar, yaml)];
}

/** @param {HTMLElement} block */
function copyButton(block) {
  const button = h("button", { type: "button", class: "compact" }, "Copy");
  button.addEventListener("click", async () => {
    try {
      await navigator.clipboard.writeText(block.textContent ?? "");
      button.textContent = "Copied";
    } catch {
      getSelection()?.selectAllChildren(block);
      button.textContent = "Selected: copy it with the keyboard";
    }
    announce(button.textContent);
  });
  button.addEventListener("blur", () => (button.textContent = "Copy"));
  return button;
}
