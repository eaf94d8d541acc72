// Reads one object and its history, and interprets the catalog's annotations.

import { get, hasStatus } from "./api.js";
import { listPath, pathSegment } from "./kinds.js";

/** @typedef {import("./api.js").KubeObject} KubeObject */
/** @typedef {{cluster: string, kind: import("./kinds.js").Kind, namespace: string, name: string}} Reference */

/** Selects the objects that wait for a promotion. */
export const WAITING = "search.etcd-sync.io/waiting=true";

const CLUSTER = "shadow.clusterpedia.io/cluster-name";
const PREFIX = "catalog.etcd-sync.io/";
/** The annotations that describe a version in the history. */
const VERSION_ANNOTATIONS = ["synced-at", "replaced-at", "deleted-at", "timeline"].map((name) => PREFIX + name);
/** The annotations of objects whose content is missing. */
const FLAGS = ["undecodable", "cannot-be-decrypted", "cannot-be-stored"];

/**
 * The current or waiting object. `object` is undefined if the cluster has neither.
 * @param {Reference} reference
 * @param {AbortSignal} signal
 * @returns {Promise<{object?: KubeObject, waiting: boolean, warnings: string[]}>}
 */
export async function readObject({ cluster, kind, namespace, name }, signal) {
  const path = listPath(kind, cluster, namespace);
  const current = await unlessMissing(get(`${path}/${pathSegment(name)}`, {}, { signal }));
  if (current) return { object: current.body, waiting: false, warnings: current.warnings };
  const waiting = await unlessMissing(get(path, { names: name, labelSelector: WAITING }, { signal }));
  const object = waiting?.body.items?.[0];
  return { object, waiting: object !== undefined, warnings: waiting?.warnings ?? [] };
}

/**
 * The retained versions of an object, newest first.
 * @param {Reference} reference
 * @param {AbortSignal} signal
 * @returns {Promise<{versions: KubeObject[], warnings: string[]}>}
 */
export async function readVersions({ cluster, kind, namespace, name }, signal) {
  const path = `${listPath(kind, cluster, namespace)}/${pathSegment(name)}`;
  const response = await unlessMissing(get(path, { versions: "true" }, { signal }));
  return { versions: response?.body.items ?? [], warnings: response?.warnings ?? [] };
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
 * @returns {{syncedAt?: string, endedAt?: string, deleted: boolean, timeline: number}}
 */
export function versionOf(object) {
  const [syncedAt, replacedAt, deletedAt, timeline] = VERSION_ANNOTATIONS.map((name) => object.metadata?.annotations?.[name]);
  return { syncedAt, endedAt: deletedAt ?? replacedAt, deleted: deletedAt !== undefined, timeline: Number(timeline ?? 0) };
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

/** @param {ReturnType<typeof get>} request */
async function unlessMissing(request) {
  try {
    return await request;
  } catch (error) {
    if (hasStatus(error, 404)) return undefined;
    throw error;
  }
}
