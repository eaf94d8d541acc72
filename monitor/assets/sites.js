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
  const isPromoted = observed?.standby.role === "primary";
  return {
    primary: named(isPromoted ? "the old primary" : "the primary", primaryName),
    standby: named(isPromoted ? "the promoted cluster" : "the standby", standbyName),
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
