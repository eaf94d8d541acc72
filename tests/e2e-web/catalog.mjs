// Drives Chromium against a live catalog. tests/integration/tests/catalog/page starts it, and creates the objects that it looks for.
// Usage: node catalog.mjs --url URL --admin TOKEN --developer TOKEN --secret TEXT --screenshots FOLDER

import assert from "node:assert/strict";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { accessible, launch, watchedPage } from "./browser.mjs";
import { say, step } from "./partner.mjs";
import { runChecks } from "./script.mjs";

const options = Object.fromEntries(["url", "admin", "developer", "secret", "screenshots"].map((name) => [name, { type: "string" }]));
const { values: flags } = parseArgs({ options });
const WIDE = { width: 1280, height: 800 };
const MARKUP = "<img src=x onerror=alert(1)>";

const browser = await launch();
const context = await browser.newContext({ viewport: WIDE, colorScheme: "light", ignoreHTTPSErrors: true, baseURL: flags.url });
await context.grantPermissions(["clipboard-read", "clipboard-write"]);
const { page, troubles, allowNetworkErrors } = await watchedPage(context);
// Chromium logs every response with an error status, and many steps expect one.
allowNetworkErrors(true);
page.on("dialog", () => troubles.push("a script opened a dialog"));
await runChecks(browser, { page, troubles }, async () => {
  for (const part of [signIn, search, paging, object, history, difference, oddText, badInput, narrowScreen, failures, developer]) await part();
  assert.deepEqual(troubles, []);
});

async function signIn() {
  const response = await page.goto("/?namespace=shop&kind=deploy");
  assert.match(response.headers()["content-security-policy"], /default-src 'none'; script-src 'self';/);
  await enterToken("größe");
  await see("A token has only ASCII characters");
  await enterToken("wrong");
  await see("the token is invalid or has expired");
  // The answer of a catalog that was started without --kubeconfig.
  const json = { message: "Unauthorized: this server has no cluster to check tokens; start it with --kubeconfig" };
  await page.route("/clusters", (route) => route.fulfill({ status: 401, json }), { times: 1 });
  await enterToken(flags.admin);
  await see("start it with --kubeconfig");
  await checkThemes("the sign-in form");
  await enterToken(flags.admin);
  await see("system:serviceaccount:shop:admin");
  // The link's search runs after the sign-in.
  await expectRows(["web shop site-a 5/5", "web shop site-b 2/2"]);
  assert.ok(!page.url().includes(flags.admin));
  for (const name of ["site-a", "site-b"]) await cluster(name, "Current").getByText(/Last seen \d+ s ago at revision \d+/).waitFor();
}

async function search() {
  await page.keyboard.press("Tab");
  await page.getByRole("button", { name: "Clear" }).click();
  await page.keyboard.press("/");
  await page.keyboard.type("voice in");
  await page.keyboard.press("Enter");
  await expectRows(["invoices billing site-a Deployment"]);
  assert.equal(new URL(page.url()).search, "?name=voice+in");
  await submit({ Labels: "app in (web,invoices)", Cluster: "site-a" });
  await expectRows(["invoices billing site-a", "web shop site-a"]);
  // A reload keeps the token and the search.
  await page.reload();
  await expectRows(["invoices billing site-a", "web shop site-a"]);
  assert.equal(await page.getByLabel("Labels").inputValue(), "app in (web,invoices)");
  await submit({ Objects: "Deleted", Namespace: "shop" });
  await expectRows(["old-prices shop site-a ConfigMap"]);
  await page.getByRole("link", { name: "old-prices" }).click();
  await see("The catalog saw the deletion");
  await see('tea: "3"');
  await page.goBack();
  await submit({ Objects: "Waiting for promotion" });
  await expectRows(["uploads shop site-b PersistentVolumeClaim"]);
  await submit({ "Name contains": "nothing-has-this-name" });
  await see("No objects match.");
}

async function paging() {
  await submit({ Kind: "po" });
  await see("Objects 1 to 50");
  assert.deepEqual(await page.locator("thead th").allInnerTexts(), ["Name", "Namespace", "Cluster", "Ready", "Status", "Restarts", "Node", "Created"]);
  await checkThemes("the results");
  await page.getByRole("link", { name: "Next page" }).press("Enter");
  await expectRows(Array.from({ length: 10 }, (_, index) => `web-5${index} shop site-a 1/1 Running`));
  assert.equal(await page.getByRole("link", { name: "Next" }).count(), 0);
  assert.equal(await page.evaluate(() => document.activeElement.id), "results");

  // The keyboard opens an object, and returns to its row.
  await page.getByRole("link", { name: "web-57" }).press("Enter");
  await see("nodeName: n0");
  assert.equal(await focused(), "web-57");
  await page.keyboard.press("Shift+Tab");
  await page.keyboard.press("Enter");
  await see("Objects 51 to 60");
  assert.equal(await focused(), "web-57");
  await page.getByRole("link", { name: "Previous" }).click();
  await see("Objects 1 to 50");
}

async function object() {
  await open("site-a/secrets/shop/login");
  await see('password: ""');
  assert.ok(!(await page.content()).includes(flags.secret));
  await open("site-a/configmaps/shop/broken");
  await see("Only the metadata is known");
  await open("site-a/configmaps/shop/absent");
  await see("The catalog has no such object in site-a.");
  await open("site-a/deployments.apps/shop/web");
  await see("image: web:1.1");
  await page.getByRole("button", { name: "Copy" }).click();
  await page.getByRole("button", { name: "Copied" }).waitFor();
  assert.match(await page.evaluate(() => navigator.clipboard.readText()), /^apiVersion: apps\/v1\nkind: Deployment\nmetadata:\n/);
  await checkThemes("the YAML");
}

async function history() {
  await page.getByRole("link", { name: "History" }).press("Enter");
  await see("3 versions");
  assert.equal(await focused(), "History");
  const versions = page.locator("details");
  await versions.nth(1).locator("summary").press("Enter");
  assert.deepEqual(await changedLines(versions.nth(1)), ["- - image: web:1.0", "+ - image: web:1.1"]);
  assert.deepEqual((await changedLines(versions.nth(0))).slice(0, 2), ["- replicas: 2", "+ replicas: 5"]);
  await checkThemes("the history");
  await versions.nth(1).getByLabel("Show the whole object").check();
  await versions.nth(1).getByText("kind: Deployment").waitFor();
}

async function difference() {
  await page.getByRole("link", { name: "Difference" }).click();
  await see("Not compared: the status");
  assert.deepEqual(await changedLines(page), ["- replicas: 5", "+ replicas: 2", "- - image: web:1.1", "+ - image: web:1.0"]);
  await checkThemes("the difference");
  await screenshot("catalog-difference");
  await page.getByLabel("Compare the status too").check();
  assert.ok((await changedLines(page)).includes("+ readyReplicas: 2"));
  await open("site-a/secrets/shop/token", "difference");
  await see("Empty values and annotations are not compared");
  await see("No differences in the compared fields.");
  await open("site-a/pods/shop/web-00", "difference");
  await see("The catalog has this object in site-a, but not in site-b.");
  await open("site-a/persistentvolumeclaims/shop/uploads", "difference");
  await see("In site-b, this object becomes active when the cluster is promoted.");
  await see("No differences in the compared fields.");
}

async function oddText() {
  const name = `odd${MARKUP}\\u0007\\u202e`;
  await page.getByRole("link", { name: "Back to the results" }).click();
  await submit({ "Name contains": "odd", Kind: "ConfigMap" });
  await page.getByRole("link", { name }).click();
  await page.getByRole("heading", { name }).waitFor();
  const yaml = await page.locator("pre").textContent();
  assert.ok(yaml.includes(MARKUP) && yaml.includes("\\u001b[31mred"), yaml);
  assert.doesNotMatch((await page.locator("main").textContent()) + (await page.title()), /(?![\n\t])[\p{Cc}\p{Cf}]/u);
  assert.equal(await page.locator("main img").count(), 0);
  say({ step: "odd-text", yaml });
}

async function badInput() {
  await page.goto(`/?${new URLSearchParams({ kind: MARKUP, cluster: MARKUP })}`);
  await see(`The catalog has no kind “${MARKUP}”`);
  assert.equal(await page.locator("main img").count(), 0);
  await submit({ Labels: "app in (" });
  await page.getByRole("alert").getByText(/Invalid request:.*selector/i).waitFor();
  await submit({ "Name contains": "app=web" });
  await see("Enter a label selector in the field Labels");
  await open("site-c/pods/shop/web-00");
  await see("could not find the requested cluster");
  await open("nonsense");
  await see("Invalid link");
}

async function narrowScreen() {
  await page.setViewportSize({ width: 360, height: 740 });
  for (const [url, text] of [["/?kind=pods", "Objects 1 to 50"], ["/?object=site-a/deployments.apps/shop/web&tab=history", "Changes since"]]) {
    await page.goto(url);
    await see(text);
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360, `${url} is wider than the screen`);
  }
  await page.setViewportSize(WIDE);
}

async function failures() {
  await page.goto("/?kind=pods&namespace=shop");
  await step("healthy", "primary-killed");
  await cluster("site-a", "Stale").waitFor();
  await page.getByRole("button", { name: "Search" }).click();
  await see("site-a is not ready and the resources obtained may be inaccurate");
  await see("Objects 1 to 50");
  await screenshot("catalog-search");
  await submit({ Node: "n1", Cluster: "site-a" });
  await expectRows(Array.from({ length: 20 }, (_, index) => `web-${String(3 * index + 1).padStart(2, "0")} shop site-a`));
  await submit({ Node: "n1,a=b" });
  await see("No pods of this node match.");

  await step("stale", "catalog-killed");
  await cluster("site-b", "Unknown").waitFor();
  await submit({ Kind: "deployments", Namespace: "billing" });
  await page.getByRole("alert").getByText("The catalog cannot be reached.").waitFor();
  assert.equal(await page.locator("tbody tr").count(), 0);
  await checkThemes("the failures");

  await step("unreachable", "catalog-started");
  await cluster("site-b", "Current").waitFor();
  await page.getByRole("button", { name: "Try again" }).click();
  await expectRows(["invoices billing site-a"]);
}

async function developer() {
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByLabel("Token").waitFor();
  assert.ok(!(await page.content()).includes("invoices"));
  await enterToken(flags.developer);
  await see("Access denied:");
  await submit({});
  await see("If your permissions are limited to one namespace");
  await submit({ Namespace: "shop", Labels: "app" });
  await expectRows(["web shop site-a Deployment", "web shop site-b Deployment"]);
  await page.getByRole("link", { name: "web", exact: true }).first().click();
  for (const [tab, text] of [["YAML", "image: web:1.1"], ["History", "3 versions"], ["Difference", "Not compared"]]) {
    await page.getByRole("link", { name: tab }).click();
    await see(text);
  }
  await open("site-a/secrets/shop/login");
  await see("Access denied:");

  await step("developer", "account-deleted");
  await see("the token is invalid or has expired");
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
}

async function enterToken(token) {
  await page.getByLabel("Token").fill(token);
  await page.keyboard.press("Enter");
}

/** Searches with these fields, by their labels. The other fields are empty. */
async function submit(fields) {
  const form = page.getByRole("search");
  await form.waitFor();
  // Without events, because a changed selection starts a search.
  await form.evaluate((element, given) => {
    for (const { control, textContent } of element.querySelectorAll("label")) {
      const value = given[textContent] ?? "";
      control.value = [...(control.options ?? [])].find((option) => option.text === value)?.value ?? value;
    }
  }, fields);
  await form.getByRole("button", { name: "Search" }).click();
}

/** Follows the browser's history to an object, which is faster than loading the page. */
function open(object, tab = "") {
  return page.evaluate((url) => {
    window.history.pushState(null, "", url);
    window.dispatchEvent(new PopStateEvent("popstate"));
  }, `/?${new URLSearchParams({ object, tab })}`);
}

function see(text) {
  return page.locator("body > :not(.skip)").getByText(text).and(page.locator(":not(#announce, [aria-busy] *):visible")).first().waitFor();
}

function cluster(name, state) {
  return page.getByRole("listitem").filter({ hasText: name }).filter({ has: page.getByText(state, { exact: true }) });
}

function focused() {
  return page.evaluate(() => document.activeElement.textContent);
}

/** Waits for the end of a search, and compares the first cells of each row. */
async function expectRows(expected) {
  await page.locator("#results:not([aria-busy]) > *").first().waitFor();
  const rows = await page.locator("tbody tr").evaluateAll((all) => all.map((row) => [...row.cells].map((cell) => cell.textContent).join(" ")));
  assert.deepEqual(rows.map((row, index) => row.slice(0, expected[index]?.length)), expected);
}

async function changedLines(scope) {
  const lines = scope.locator("ins, del");
  await lines.first().waitFor();
  return (await lines.allTextContents()).map((line) => line.trim().replace(/ +/g, " "));
}

async function checkThemes(where) {
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    await accessible(page, `${where} in the ${colorScheme} theme`);
  }
}

async function screenshot(name) {
  await page.evaluate(() => document.activeElement.blur());
  await page.mouse.move(0, 0);
  await page.screenshot({ path: join(flags.screenshots, `${name}.png`) });
}
