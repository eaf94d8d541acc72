// Shows the view that the URL names, and keeps the keyboard focus in a useful place.

import { byId } from "./dom.js";
import { fillForm } from "./form.js";
import { objectBody, objectHead } from "./object.js";
import { empty } from "./parts.js";
import { resultsView } from "./results.js";
import { currentRoute, href, searchOf } from "./route.js";
import { visible } from "./format.js";

const TITLE = document.title;

let loading = new AbortController();
/** The URL of the search whose results are in the page, also while an object hides them. */
let shownSearch = "";
let shownObject = "";

/** Shows the current route. A newer call cancels an older one. */
export async function showRoute() {
  loading.abort();
  loading = new AbortController();
  const { signal } = loading;
  const route = currentRoute();
  const [previousObject, focused] = [shownObject, document.activeElement?.getAttribute("data-focus")];
  shownObject = route.object;
  byId("search-view").hidden = route.object !== "";
  byId("object-view").hidden = route.object === "";

  if (route.object) {
    byId("object-head").replaceChildren(...objectHead(route));
    document.title = `${visible(route.object.split("/").at(-1))} · ${TITLE}`;
    if (route.object !== previousObject || !restoreFocus(focused)) byId("object-heading").focus();
    byId("object-body").replaceChildren();
    if (await load(byId("object-body"), objectBody(route, signal), signal)) restoreFocus(focused === "with" ? focused : null);
    return;
  }
  document.title = TITLE;
  fillForm(route);
  const search = href(searchOf(route));
  // A return from an object shows the same results, so that the user can continue with the next row.
  if (previousObject && search === shownSearch && restoreFocus(previousObject)) return;
  shownSearch = "";
  if (!(await load(byId("results"), resultsView(route, signal), signal))) return;
  shownSearch = search;
  if ((focused || previousObject) && !restoreFocus(focused)) byId("results").focus();
}

/**
 * Fills a container, unless the signal is aborted first. Returns whether it did.
 * @param {HTMLElement} container
 * @param {Promise<HTMLElement[]>} content
 * @param {AbortSignal} signal
 */
async function load(container, content, signal) {
  container.setAttribute("aria-busy", "true");
  if (container.children.length === 0) container.append(empty("Loading…", ""));
  const elements = await content;
  if (signal.aborted) return false;
  container.replaceChildren(...elements);
  container.removeAttribute("aria-busy");
  return true;
}

/**
 * Focuses the visible element with this `data-focus`. Returns whether there is one.
 * @param {string | null | undefined} key
 */
function restoreFocus(key) {
  const element = key && document.querySelector(`section:not([hidden]) [data-focus="${CSS.escape(key)}"]`);
  if (element instanceof HTMLElement) element.focus();
  return Boolean(element);
}
