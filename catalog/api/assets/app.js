// Starts the page: asks for a token, then shows the catalog.

import { events, hasToken, setToken } from "./api.js";
import { expireClusters, refreshClusters } from "./clusters.js";
import { byId, tick } from "./dom.js";
import { offerClusters, startForm } from "./form.js";
import { now } from "./parts.js";
import { followLink } from "./route.js";
import { sentence, visible } from "./format.js";
import { showRoute } from "./view.js";

const REFRESH_MS = 5000;
const TOKEN_LENGTH_MAX = 16 * 1024;

if (hasToken()) {
  start();
} else {
  askForToken();
}

function askForToken() {
  const [form, input, message] = [byId("sign-in"), byId("token"), byId("sign-in-message")];
  if (history.state?.reason) message.textContent = sentence(history.state.reason);
  history.replaceState(null, "");
  form.hidden = false;
  input.focus();
  form.addEventListener("submit", async (/** @type {Event} */ event) => {
    event.preventDefault();
    message.textContent = "";
    const problem = await tryToken(input.value.trim().replace(/^Bearer\s+/i, ""));
    if (problem) {
      message.textContent = problem;
      input.select();
    } else if (!form.hidden) {
      input.value = "";
      form.hidden = true;
      start();
    }
  });
}

/**
 * Keeps a token if the server accepts it. Otherwise, returns the reason.
 * @param {string} token
 */
async function tryToken(token) {
  if (token.length > TOKEN_LENGTH_MAX) return `The token has ${token.length} characters, but the limit is ${TOKEN_LENGTH_MAX}.`;
  if (!/^[!-~]+$/.test(token)) return "A token has only ASCII characters and no spaces. Copy it again.";
  setToken(token);
  try {
    await refreshClusters();
    return undefined;
  } catch (error) {
    setToken("");
    return sentence(error instanceof Error ? error.message : String(error));
  }
}

async function start() {
  events.addEventListener("unauthorized", (event) => signOut(/** @type {CustomEvent} */ (event).detail ?? "Unauthorized"));
  byId("sign-out").addEventListener("click", () => signOut(""));
  startForm();
  await poll();
  byId("account").hidden = false;
  byId("catalog").hidden = false;
  document.addEventListener("click", followLink);
  window.addEventListener("popstate", showRoute);
  setInterval(() => {
    tick(document, now());
    expireClusters();
  }, 1000);
  byId("name").focus();
  await showRoute();
}

async function poll() {
  // The list of clusters shows a failure itself.
  const user = await refreshClusters().catch(() => undefined);
  if (user !== undefined) byId("user").textContent = visible(user);
  offerClusters();
  setTimeout(poll, REFRESH_MS);
}

/**
 * Removes the token and reloads the page, so that none of the user's data stays in it.
 * @param {string} reason the message for the sign-in form, or empty
 */
function signOut(reason) {
  setToken("");
  history.replaceState({ reason }, "");
  location.reload();
}
