// The catalog's HTTP API. Every request carries the user's token, so the server decides what the page can show.

/** The root of the Clusterpedia API. */
export const ROOT = "/apis/clusterpedia.io/v1beta1";

const TOKEN_KEY = "etcd-sync-catalog.token";
/** Longer than the server's default query timeout, whose error says more. */
const TIMEOUT_SECONDS = 60;

/**
 * A Kubernetes object.
 * @typedef {{apiVersion?: string, kind?: string, metadata?: Record<string, any>, [field: string]: any}} KubeObject
 */

/** A failed request. */
export class ApiError extends Error {
  /**
   * @param {number} status the HTTP status, or 0 without a response
   * @param {string} message
   * @param {string[]} [warnings]
   */
  constructor(status, message, warnings = []) {
    super(message);
    this.status = status;
    this.warnings = warnings;
  }
}

/** Dispatches `unauthorized` with the server's message when it does not accept the token. */
export const events = new EventTarget();

let token = withStorage((storage) => storage.getItem(TOKEN_KEY)) ?? "";

/** Whether the user has entered a token. */
export function hasToken() {
  return token !== "";
}

/**
 * Keeps a token for this tab. The empty string removes it.
 * @param {string} value
 */
export function setToken(value) {
  token = value;
  withStorage((storage) => (value ? storage.setItem(TOKEN_KEY, value) : storage.removeItem(TOKEN_KEY)));
}

/**
 * Reads a path. Empty parameters are omitted.
 * @param {string} path
 * @param {Record<string, string>} [parameters]
 * @param {{signal?: AbortSignal, accept?: string}} [options]
 * @returns {Promise<{body: any, warnings: string[]}>}
 */
export async function get(path, parameters = {}, { signal, accept = "application/json" } = {}) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value !== "")).toString();
  const timeout = AbortSignal.timeout(TIMEOUT_SECONDS * 1000);
  const sent = token;
  let response, text;
  try {
    response = await fetch(query ? `${path}?${query}` : path, {
      headers: { accept, authorization: `Bearer ${sent}` },
      // Without this, the browser could offer a client certificate, which takes precedence over the token.
      credentials: "omit",
      cache: "no-store",
      signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    });
    text = await response.text();
  } catch {
    const reason = timeout.aborted ? `did not respond within ${TIMEOUT_SECONDS} seconds` : "cannot be reached";
    throw new ApiError(0, `The catalog ${reason}.`);
  }
  const { ok, status, headers } = response;
  const [body, warnings] = [parse(text), parseWarnings(headers.get("warning") ?? "")];
  if (status === 401 && sent === token) events.dispatchEvent(new CustomEvent("unauthorized", { detail: body?.message }));
  if (!ok) throw new ApiError(status, body?.message ?? `The server responded with status ${status}.`, warnings);
  if (body === undefined) throw new ApiError(0, "The response is incomplete or not JSON.");
  return { body, warnings };
}

/**
 * Whether an error is a response with this status.
 * @param {unknown} error
 * @param {number} status
 * @returns {error is ApiError}
 */
export function hasStatus(error, status) {
  return error instanceof ApiError && error.status === status;
}

/**
 * Parses JSON, or returns undefined. Integers above 2^53 become BigInts where the browser provides their source text.
 * @param {string} text
 */
function parse(text) {
  /** @type {(key: string, value: any, context?: {source?: string}) => any} */
  const exact = (_, value, context) => (/^-?\d{16,}$/.test(context?.source ?? "") ? BigInt(context?.source ?? 0) : value);
  try {
    return JSON.parse(text, /[:,[]\s*-?\d{16}/.test(text) ? exact : undefined);
  } catch {
    return undefined;
  }
}

/**
 * The texts of the Warning headers, which the browser has joined with commas.
 * @param {string} header
 */
function parseWarnings(header) {
  return [...header.matchAll(/299 - "((?:[^"\\]|\\.)*)"/g)].map(([, text]) => text.replace(/\\(["\\])/g, "$1"));
}

/**
 * Uses the tab's storage, unless the browser forbids it.
 * @template T
 * @param {(storage: Storage) => T} action
 */
function withStorage(action) {
  try {
    return action(sessionStorage);
  } catch {
    return undefined;
  }
}
