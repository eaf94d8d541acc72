// Reads one object and its history, and interprets the catalog's annotations.

import { get, hasStatus } from "./api.js";
import { listPath, pathSegment } from "./kinds.js";

/** @typedef {import("./api.js").KubeObject} KubeObject */
/** @typedef {{cluster: string, kind: import("./kinds.js").Kind, namespace: string, name: string}} Reference */

/** Selects the objects that wait for a promotion. */
export const WAITING = "search.etcd-sync.io/waiting=true";

const CLUSTER = "shadow.clusterpedia.io/cluster-name";
const PREFIX = "catalog.etcd-sync.io/";
const OLD_UID = "refers to an old UID, do not apply";
/** The annotations that describe a version in the history. */
const VERSION_ANNOTATIONS = ["synced-at", "replaced-at", "deleted-at", "timeline", "waiting", OLD_UID].map((name) => PREFIX + name);
/** The annotations of objects whose content is missing. */
const FLAGS = ["undecodable", "cannot-be-decrypted", "cannot-be-stored"];
/** The annotations of objects with emptied values. API servers refuse the second name. */
const [REDACTED, DO_NOT_APPLY] = [`${PREFIX}redacted`, `${PREFIX}redacted, do not apply`];

/**
 * The current or waiting object. `object` is undefined if the cluster has neither.
 * @param {Reference} reference
 * @param {AbortSignal} signal
 * @returns {Promise<{object?: KubeObject, waiting: boolean, warnings: string[]}>}
 */
export async function readObject(reference, signal) {
  const current = await find(reference, {}, signal);
  const { body, warnings } = current.body ? current : await find(reference, { labelSelector: WAITING }, signal);
  return { object: body, waiting: body !== current.body, warnings };
}

/**
 * The retained versions of an object, newest first.
 * @param {Reference} reference
 * @param {AbortSignal} signal
 * @returns {Promise<{versions: KubeObject[], warnings: string[]}>}
 */
export async function readVersions(reference, signal) {
  const { body, warnings } = await find(reference, { versions: "true" }, signal);
  return { versions: body?.items ?? [], warnings };
}

/**
 * The name of an object's cluster.
 * @param {KubeObject} object
 * @returns {string}
 */
export function clusterOf(object) {
  return object.metadata?.annotations?.[CLUSTER] ?? "";
}

/**
 * The place of a version in the history. The times are in RFC 3339.
 * @param {KubeObject} object
 * @returns {{syncedAt?: string, endedAt?: string, deleted: boolean, timeline: number, waiting: boolean}}
 */
export function versionOf(object) {
  const [syncedAt, replacedAt, deletedAt, timeline, waiting] = VERSION_ANNOTATIONS.map((name) => object.metadata?.annotations?.[name]);
  const deleted = deletedAt !== undefined;
  return { syncedAt, endedAt: deletedAt ?? replacedAt, deleted, timeline: Number(timeline ?? 0), waiting: waiting === "true" };
}

/**
 * Whether an object moved between waiting and live, which deletes one version and creates the next.
 * @param {KubeObject | undefined} older
 * @param {KubeObject | undefined} newer
 */
export function isMove(older, newer) {
  if (!older || !newer) return false;
  const { deleted, waiting } = versionOf(older);
  return deleted && waiting !== versionOf(newer).waiting && older.metadata?.uid === newer.metadata?.uid;
}

/**
 * The reason why the catalog has only an object's metadata, or undefined.
 * @param {KubeObject} object
 */
export function flagOf(object) {
  const annotations = object.metadata?.annotations ?? {};
  const flag = FLAGS.find((name) => PREFIX + name in annotations);
  return flag === undefined ? undefined : { name: flag.replaceAll("-", " "), reason: String(annotations[PREFIX + flag]) };
}

/**
 * Whether the catalog has emptied values of an object.
 * @param {KubeObject} object
 */
export function isRedacted(object) {
  return DO_NOT_APPLY in (object.metadata?.annotations ?? {});
}

/**
 * A copy without the marks of a redacted object.
 * @param {KubeObject} object
 * @returns {KubeObject}
 */
export function unmarked(object) {
  if (!isRedacted(object)) return object;
  const annotations = without(object.metadata?.annotations, [REDACTED, DO_NOT_APPLY]);
  return { ...without(object, ["stringData"]), metadata: { ...object.metadata, annotations } };
}

/**
 * A copy without the annotations for its cluster and version, and without the given metadata.
 * @param {KubeObject} object
 * @param {string[]} [ignored]
 * @returns {KubeObject}
 */
export function content(object, ignored = []) {
  const annotations = without(object.metadata?.annotations, [CLUSTER, ...VERSION_ANNOTATIONS]);
  const metadata = without(object.metadata, ["annotations", ...ignored]);
  return { ...object, metadata: Object.keys(annotations).length > 0 ? { ...metadata, annotations } : metadata };
}

/**
 * A copy without these keys.
 * @param {Record<string, any> | undefined} record
 * @param {string[]} keys
 */
export function without(record, keys) {
  return Object.fromEntries(Object.entries(record ?? {}).filter(([key]) => !keys.includes(key)));
}

/**
 * Reads an object's path, in each API version until it is found, because clusters can have different versions.
 * A missing object has no body, but still the warnings about its cluster.
 * @param {Reference} reference
 * @param {Record<string, string>} parameters
 * @param {AbortSignal} signal
 */
async function find({ cluster, kind, namespace, name }, parameters, signal) {
  /** @type {string[]} */
  let warnings = [];
  for (const version of kind.versions) {
    try {
      return await get(`${listPath(kind, version, cluster, namespace)}/${pathSegment(name)}`, parameters, { signal });
    } catch (error) {
      // The status 406 means that the object exists, but cannot be converted to this version.
      if (hasStatus(error, 406) && version !== kind.versions.at(-1)) continue;
      if (!hasStatus(error, 404)) throw error;
      warnings = error.warnings;
    }
  }
  return { body: undefined, warnings };
}
