// The state of the page. It is the URL's query, so that every view can be bookmarked and shared.

/** The fields of the search form. */
export const FILTERS = /** @type {const} */ (["name", "labels", "kind", "namespace", "node", "cluster", "show"]);

/** `object` is CLUSTER/RESOURCE/NAMESPACE/NAME, and `with` is the cluster that it is compared with. */
const KEYS = /** @type {const} */ ([...FILTERS, "page", "object", "tab", "with"]);

/** @typedef {Record<typeof KEYS[number], string>} Route */

/** The route in the address bar. */
export function currentRoute() {
  const query = new URLSearchParams(location.search);
  return /** @type {Route} */ (Object.fromEntries(KEYS.map((key) => [key, query.get(key) ?? ""])));
}

/**
 * The URL of a route.
 * @param {Partial<Route>} route
 */
export function href(route) {
  const query = new URLSearchParams(KEYS.filter((key) => route[key]).map((key) => [key, route[key] ?? ""]));
  return `/?${query}`.replaceAll("%2F", "/").replace(/\?$/, "");
}

/**
 * The search of a route, without its object.
 * @param {Route} route
 * @returns {Route}
 */
export function searchOf(route) {
  return { ...route, object: "", tab: "", with: "" };
}

/**
 * Shows another URL of this page without loading the page again.
 * @param {string} url
 */
export function navigate(url) {
  if (url !== href(currentRoute())) history.pushState(null, "", url);
  window.dispatchEvent(new PopStateEvent("popstate"));
}

/**
 * Handles a plain click on a link to this page. Clicks that open a new tab are left to the browser.
 * @param {MouseEvent} event
 */
export function followLink(event) {
  const url = event.target instanceof Element && event.target.closest("a")?.getAttribute("href");
  if (!url || !/^\/(\?|$)/.test(url) || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  navigate(url);
}
