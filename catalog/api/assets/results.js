// Runs a search and shows one page of its results.

import { ApiError, ROOT, get } from "./api.js";
import { h } from "./dom.js";
import { offerKinds } from "./form.js";
import { kindOf, listPath, loadKinds, resolveKind } from "./kinds.js";
import { WAITING, clusterOf, flagOf, versionOf } from "./objects.js";
import { age, announce, badge, empty, errorNotice, now, warningNotices } from "./parts.js";
import { href } from "./route.js";
import { plural, visible } from "./format.js";

/** @typedef {import("./route.js").Route} Route */
/** @typedef {{object: import("./api.js").KubeObject, kind?: import("./kinds.js").Kind, cells: unknown[]}} Row */
/** @typedef {{columns: string[], rows: Row[], more: boolean, warnings: string[]}} Page */

const PAGE_SIZE = 50;
const TABLE = "application/json;as=Table;g=meta.k8s.io;v=v1";
/** The page takes these columns from the metadata instead of the server's table. */
const OWN_COLUMNS = ["Cluster", "Namespace", "Name", "Age", "Created At"];
const NAMESPACE_ADVICE = "If your permissions are limited to one namespace, enter it in the field Namespace.";

/**
 * The results of a route's search, or the reason why there are none.
 * @param {Route} route
 * @param {AbortSignal} signal
 * @returns {Promise<HTMLElement[]>}
 */
export async function resultsView(route, signal) {
  const number = /^[1-9]\d{0,6}$/.test(route.page) ? Number(route.page) : 1;
  try {
    offerKinds(await loadKinds());
    const page = await (route.kind || route.node ? searchKind : searchAll)(route, parameters(route, number), signal);
    return [...warningNotices(page.warnings), resultsCard(route, number, page)];
  } catch (error) {
    return [errorNotice(error, route.namespace ? "" : NAMESPACE_ADVICE)];
  }
}

/**
 * @param {Route} route
 * @param {number} number the page's number
 */
function parameters(route, number) {
  const words = route.name.split(/\s+/).filter(Boolean);
  // The words become values of a label selector, so they must not contain its syntax.
  const syntax = route.name.match(/[(),=!<>]/);
  if (syntax) throw new ApiError(400, `A name cannot be searched for “${syntax[0]}”. Enter a label selector in the field Labels.`);
  const fuzzy = words.length > 0 && `internalstorage.clusterpedia.io/fuzzy-name in (${words.join(",")})`;
  return {
    labelSelector: [route.labels, fuzzy, route.show === "waiting" && WAITING].filter(Boolean).join(","),
    fieldSelector: route.node && `spec.nodeName=${route.node.replace(/[ =!(),<>\\]/g, "\\$&")}`,
    clusters: route.cluster,
    removed: route.show === "deleted" ? "true" : "",
    limit: String(PAGE_SIZE),
    continue: number > 1 ? String((number - 1) * PAGE_SIZE) : "",
  };
}

/**
 * Searches one kind, with the columns that kubectl would print.
 * @param {Route} route
 * @param {Record<string, string>} query
 * @param {AbortSignal} signal
 * @returns {Promise<Page>}
 */
async function searchKind(route, query, signal) {
  const kind = await resolveKind(route.kind || "pods");
  const path = listPath(kind, kind.versions[0], "", route.namespace);
  const { body, warnings } = await get(path, { ...query, includeObject: "Metadata" }, { signal, accept: TABLE });
  /** @type {{name: string, priority?: number}[]} */
  const definitions = body.columnDefinitions;
  const shown = definitions.map(({ name, priority }) => !OWN_COLUMNS.includes(name) && (!priority || name === "Node"));
  /** @type {Row[]} */
  const rows = body.rows ?? [];
  return {
    columns: definitions.filter((_, index) => shown[index]).map(({ name }) => name),
    rows: rows.map(({ object, cells }) => ({ object, kind, cells: cells.filter((_, index) => shown[index]) })),
    more: Boolean(body.metadata?.continue),
    warnings,
  };
}

/**
 * Searches every kind that the user may list.
 * @param {Route} route
 * @param {Record<string, string>} query
 * @param {AbortSignal} signal
 * @returns {Promise<Page>}
 */
async function searchAll(route, query, signal) {
  const all = { ...query, groups: "*", namespaces: route.namespace, onlyMetadata: "true" };
  const { body, warnings } = await get(`${ROOT}/collectionresources/any`, all, { signal });
  /** @type {Row["object"][]} */
  const objects = body.items ?? [];
  const kinds = await loadKinds((known) => objects.every((object) => kindOf(known, object)));
  const rows = objects.map((object) => ({ object, kind: kindOf(kinds, object), cells: [object.kind] }));
  return { columns: ["Kind"], rows, more: Boolean(body.continue), warnings };
}

/**
 * @param {Route} route
 * @param {number} number
 * @param {Page} page
 */
function resultsCard(route, number, { columns, rows, more }) {
  /** @type {(label: string, target: number, focus?: string) => HTMLElement} */
  const link = (label, target, focus = label) => h("a", { href: href({ ...route, page: target > 1 ? String(target) : "" }), "data-focus": focus }, label);
  const pager = h("nav", { class: "controls", "aria-label": "Pages" }, number > 1 && link("Previous", number - 1), more && link("Next", number + 1));
  const first = (number - 1) * PAGE_SIZE + 1;
  const single = rows.length === 0 || (number === 1 && !more);
  const summary = single ? plural(rows.length, "object") : `Objects ${first} to ${first + rows.length - 1}`;
  announce(summary);
  const caption = h("p", {}, h("strong", { id: "summary" }, summary), h("span", { class: "muted" }, " · searched ", age(now())));
  const bar = h("div", { class: "bar" }, caption, (more || number > 1) && pager);
  if (rows.length === 0) return h("div", { class: "card flush" }, bar, noResults(route, number));

  const headings = ["Name", "Namespace", "Cluster", ...columns, route.show === "deleted" ? "Deleted" : "Created"].map(visible);
  const head = h("thead", {}, h("tr", {}, ...headings.map((heading) => h("th", { scope: "col" }, heading))));
  const table = h("table", { "aria-labelledby": "summary" }, head, h("tbody", {}, ...rows.map((row) => tableRow(route, headings, row))));
  const footer = more && h("div", { class: "bar pager" }, link("Next page", number + 1, "Next"));
  return h("div", { class: "card flush" }, bar, h("div", { class: "scroll" }, table), footer);
}

/**
 * @param {Route} route
 * @param {string[]} headings
 * @param {Row} row
 */
function tableRow(route, headings, { object, kind, cells }) {
  const { name = "", namespace = "", creationTimestamp } = object.metadata ?? {};
  const [cluster, flag] = [clusterOf(object), flagOf(object)];
  const id = [cluster, kind?.id, namespace, name].join("/");
  const title = kind ? h("a", { href: href({ ...route, object: id }), "data-focus": id }, visible(name)) : visible(name);
  const values = [...[namespace, cluster, ...cells].map(visible), age(route.show === "deleted" ? versionOf(object).endedAt : creationTimestamp)];
  return h(
    "tr",
    {},
    h("th", { scope: "row" }, title, flag && badge("warn", flag.name)),
    ...values.map((value, index) => h("td", { "data-label": headings[index + 1] }, value || null)),
  );
}

/**
 * @param {Route} route
 * @param {number} number
 */
function noResults(route, number) {
  if (number > 1) return empty("This page is past the last result.", "Go to the previous page, or search again.");
  if (route.node) return empty("No pods of this node match.", "Enter the node's whole name. Only pods have a node.");
  if (route.show === "deleted") return empty("No deleted objects match.", "Deleted objects are kept for a limited time, and not for every kind.");
  if (route.show === "waiting") return empty("No waiting objects match.", "Only a standby has objects that wait for a promotion.");
  return empty("No objects match.", `Remove a filter, or search the deleted objects. ${route.namespace ? "" : NAMESPACE_ADVICE}`);
}
