// The two clusters, as the page names them in a sentence. Pure.

/**
 * The fields follow the monitor's flags, and the words follow the current roles.
 * @typedef {object} Sites
 * @property {string} primary `the primary (east)`, or `the primary` if the site has no name
 * @property {string} standby
 */

/**
 * @param {{primaryName?: string | null, standbyName?: string | null, observed?: {standby: {role: string | null}} | null}} state
 * @returns {Sites}
 */
export function sitesOf({ primaryName, standbyName, observed }) {
  const roles = rolesOf(observed);
  return { primary: named(roles.primary.phrase, primaryName), standby: named(roles.standby.phrase, standbyName) };
}

/**
 * The current role of each cluster, as the title of its card and as a phrase in a sentence.
 * @param {{standby: {role: string | null}, followed?: unknown} | null | undefined} observed
 * @returns {Record<"primary" | "standby", {title: string, phrase: string}>}
 */
export function rolesOf(observed) {
  if (observed?.standby.role !== "primary") {
    return { primary: { title: "Primary", phrase: "the primary" }, standby: { title: "Standby", phrase: "the standby" } };
  }
  return {
    primary: { title: observed.followed ? "Standby" : "Old primary", phrase: "the old primary" },
    standby: { title: observed.followed ? "Primary" : "Promoted", phrase: "the promoted cluster" },
  };
}

/**
 * @param {string} role
 * @param {string | null | undefined} name
 * @returns {string}
 */
function named(role, name) {
  return name ? `${role} (${name})` : role;
}
