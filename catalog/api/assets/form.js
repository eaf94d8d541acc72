// The search form.

import { knownClusters } from "./clusters.js";
import { byId, h } from "./dom.js";
import { FILTERS, href, navigate } from "./route.js";
import { visible } from "./format.js";

/** Adds the form's event handlers. */
export function startForm() {
  /** @type {HTMLFormElement} */
  const form = byId("search");
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    navigate(href(Object.fromEntries(FILTERS.map((name) => [name, byId(name).value.trim()]))));
  });
  for (const select of form.querySelectorAll("select")) select.addEventListener("change", () => form.requestSubmit());
  byId("clear").addEventListener("click", () => navigate("/"));
  document.addEventListener("keydown", (event) => {
    const typing = event.target instanceof Element && event.target.matches("input, select");
    if (event.key !== "/" || typing || event.ctrlKey || event.metaKey || !form.offsetParent) return;
    event.preventDefault();
    byId("name").select();
  });
}

/**
 * Shows a route's search in the form.
 * @param {import("./route.js").Route} route
 */
export function fillForm(route) {
  offerClusters(route.cluster);
  for (const name of FILTERS) byId(name).value = route[name];
}

/**
 * Updates the choice of clusters. The chosen one stays even if it is unknown, so the form always shows the search that ran.
 * @param {string} [chosen]
 */
export function offerClusters(chosen = byId("cluster").value) {
  /** @type {HTMLSelectElement} */
  const select = byId("cluster");
  const names = [...new Set(["", ...knownClusters().map(({ name }) => name), chosen])];
  if (JSON.stringify(names) === JSON.stringify([...select.options].map(({ value }) => value))) return;
  select.replaceChildren(...names.map((name) => h("option", { value: name }, visible(name) || "All clusters")));
  select.value = chosen;
}

/**
 * Updates the suggestions for the kind.
 * @param {import("./kinds.js").Kind[]} kinds
 */
export function offerKinds(kinds) {
  byId("kinds").replaceChildren(...kinds.map(({ id }) => id).sort().map((id) => h("option", { value: id })));
}
