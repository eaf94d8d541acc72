// Drives Chromium against a live monitor. tests/integration/tests/etcd/dashboard.rs starts it, and plants and heals what is seen.
// Usage: node dashboard.mjs --url URL --screenshots FOLDER [--login-url URL --token TOKEN --other-url URL --other-token TOKEN]

import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { accessible, launch, watchedPage } from "./browser.mjs";
import { hangUp, say, step } from "./partner.mjs";

const { values: flags } = parseArgs({
  options: Object.fromEntries(["url", "screenshots", "login-url", "token", "other-url", "other-token"].map((name) => [name, { type: "string" }])),
});
assert.ok(flags.url && flags.screenshots, "usage: dashboard.mjs --url URL --screenshots FOLDER");
mkdirSync(flags.screenshots, { recursive: true });

const browser = await launch();
try {
  const context = await browser.newContext({ viewport: { width: 1280, height: 900 }, colorScheme: "light" });
  await context.grantPermissions(["clipboard-read", "clipboard-write"]);
  const watched = await watchedPage(context);
  await dashboard(watched);
  if (flags["login-url"]) await login(watched);
  await watched.page.goto(flags.url);
  await disaster(watched.page);
  assert.deepEqual(watched.troubles, [], "the page complained");
  say({ step: "done" });
} finally {
  hangUp();
  await browser.close();
}

async function dashboard(watched) {
  const { page } = watched;
  await page.goto(flags.url);
  await verdict(page, "good", /^Protected$/);
  await page.locator("#connection[data-state=live]").waitFor();
  // A reload would lose this mark.
  await page.evaluate(() => (window.sameDocument = true));
  await page.getByText("The last completed check lists no differences.").waitFor();
  await page.getByText(/^back to /).waitFor();
  await accessible(page, "the dashboard without differences");

  await step("opened", "stopped");
  await verdict(page, "bad", "Not protected: no synchronizer is running");
  await shot(page, "dashboard-stopped", "#link");
  await page.locator("#verdict-next").getByText("Start the synchronizer that writes to").waitFor();
  const planted = JSON.parse(await step("stopped-seen", "planted"));
  await differences(page, "NOT CONSISTENT: 1 missed key");
  await row(page, planted.missed).waitFor();
  await row(page, planted.surplus).waitFor();
  await filters(page, planted);
  await keyboard(page);
  await copies(page, planted);
  await checkNow(page, planted);
  await themes(page);

  await step("checked", "keys-healed");
  // By the periodic checks of the keys.
  await row(page, planted.missed).waitFor({ state: "detached" });
  await row(page, planted.surplus).waitFor({ state: "detached" });
  // A check of the keys must not hide the value that still differs.
  await differences(page, "NOT CONSISTENT: 1 mismatched value");
  await row(page, planted.mismatched).waitFor();

  await step("keys-healed-seen", "healed");
  // The monitor compares that value again by itself.
  await verdict(page, "good", /^Protected$/);
  await page.locator("#check-deep").check();
  await page.locator("#check-button").click();
  await verdict(page, "good", /^Protected$/);
  await page.locator("#check-deep").uncheck();
  await page.getByText("The last completed check lists no differences.").waitFor();
  await timeline(page);
  await page.locator("#theme input[value=light]").check();
  await shot(page, "dashboard-light", "#timeline");

  await step("healed-seen", "primary-away");
  await primaryDown(page);
  await step("primary-away-seen", "primary-back");
  await verdict(page, "good", /^Protected$/);

  await page.locator("#verdict-next").getByText("site-b follows site-a.").waitFor();

  await step("primary-back-seen", "demoted");
  await verdict(page, "bad", "Not protected: site-a is demoted");
  await shot(page, "dashboard-demoted", "#link");
  await page.locator("#notices").getByText("Set --primary-endpoints to the new primary").waitFor();
  await step("demoted-seen", "mark-cleared");
  await verdict(page, "good", /^Protected$/);

  watched.allowNetworkErrors(true);
  await step("mark-cleared-seen", "monitor-away");
  await page.getByRole("heading", { name: "The connection to the monitor was lost" }).waitFor();
  await verdict(page, "stale", "Last known: protected");
  await page.getByText("Not possible: the monitor cannot be reached.").waitFor();
  await step("monitor-away-seen", "monitor-back");
  await page.locator("#connection[data-state=live]").waitFor();
  await verdict(page, "good", /^Protected$/);
  watched.allowNetworkErrors(false);
  assert.equal(await page.evaluate(() => window.sameDocument), true, "the page was loaded again on the way");
  await narrow(page);
}

/** Waits for the words of the verdict, and for the tone, which colour and shape follow. */
async function verdict(page, tone, title) {
  await page.locator(`#verdict[data-tone=${tone}]:has(svg.shape-${tone}) h1`, { hasText: title }).waitFor();
}

/** Waits for the result of the last check below a headline that names another problem. */
async function differences(page, text) {
  await page.locator("#verdict[data-tone=bad]", { hasText: text }).waitFor();
}

/** Follows a mass deletion, a failover, and the return of the old primary. */
async function disaster(page) {
  await step("monitor-back-seen", "braked");
  await verdict(page, "bad", "Not protected: the brake has paused replication");
  await page.getByRole("heading", { name: /^Replication was paused .+ ago$/ }).waitFor();
  await shot(page, "dashboard-brake", "#link");
  await step("braked-seen", "promoted");
  await verdict(page, "bad", "Not protected: site-b serves without a standby");
  await page.locator("#verdict-next").getByText("etcd-sync rejoin").waitFor();
  await page.getByRole("heading", { name: "Promoted: site-b" }).waitFor();
  await shot(page, "dashboard-promoted", "#link");
  await step("promoted-seen", "two-primaries");
  await verdict(page, "bad", "Not protected: two primaries");
  await accessible(page, "the dashboard with two primaries");
  await shot(page, "dashboard-two-primaries", "#link");
}

/** The first screen has the error once, the possible loss and the failover command. */
async function primaryDown(page) {
  await verdict(page, "bad", "Not protected: the primary does not answer");
  // The error of a failed check must not be shown in addition.
  await page.locator("#facts").getByText("Last attempt").waitFor();
  await page.locator("#verdict").getByText(/^Writes after \d\d:\d\d:\d\d may be lost\. None are known\.$/).waitFor();
  assert.equal(await page.locator("#notices .notice").count(), 0, "a notice repeats the verdict");
  assert.equal(await page.locator("#verdict-lines p", { hasText: /primary (\(site-a\) )?etcd|no answer/i }).count(), 1);
  const button = page.getByRole("button", { name: "Copy the command for the failover" });
  await page.evaluate(() => window.scrollTo(0, 0));
  const { y, height } = await button.boundingBox();
  assert.ok(y + height < 600, "the command is not on the first screen");
  await accessible(page, "the dashboard without its primary");
  await shot(page, "dashboard-primary-down", "#link");
  await button.click();
  await page.getByRole("button", { name: "Copied the command for the failover" }).waitFor();
  const copied = await page.evaluate(() => navigator.clipboard.readText());
  assert.match(copied, /^etcd-sync failover --primary-endpoints=\S+ --standby-endpoints=\S+$/);
  await narrow(page);
}

function row(page, key) {
  return page.locator("#differences-rows tr", { has: page.locator("code.key", { hasText: key }) });
}

/** How many rows there are once this one of them is. */
async function rows(page, count) {
  await page.locator(`#differences-rows:not(:has(tr:nth-child(${count + 1})))${count ? `:has(tr:nth-child(${count}))` : ""}`)
    .waitFor({ state: count ? "visible" : "attached" });
}

async function filters(page, planted) {
  const field = (name) => page.getByLabel(name, { exact: true });
  await rows(page, 2);
  await field("Difference").selectOption("missed");
  await row(page, planted.surplus).waitFor({ state: "detached" });
  await rows(page, 1);
  assert.equal(new URL(page.url()).searchParams.get("difference"), "missed", "the address keeps the filter");
  await field("Difference").selectOption("");
  await row(page, planted.surplus).waitFor();
  await field("Namespace").selectOption(planted.surplusNamespace);
  await row(page, planted.missed).waitFor({ state: "detached" });
  await field("Namespace").selectOption("");
  await row(page, planted.missed).waitFor();
  await field("Resource").selectOption(planted.surplusResource);
  await row(page, planted.missed).waitFor({ state: "detached" });
  await field("Resource").selectOption("");
  await field("First seen").selectOption({ label: "Over 1 hour ago" });
  await page.getByText("No difference matches these filters.").waitFor();
  await field("First seen").selectOption({ label: "Within 1 hour" });
  await rows(page, 2);
  await field("Key contains").fill("no-key-holds-this");
  await page.getByText("No difference matches these filters.").waitFor();
  await field("Key contains").fill(planted.missed.slice(-6));
  await rows(page, 1);
  await row(page, planted.missed).waitFor();
  await page.getByRole("button", { name: "Clear", exact: true }).click();
  await rows(page, 2);
}

/** Everything that can be done can be done with the keyboard, in the order of the page. */
async function keyboard(page) {
  await page.locator(".skip").focus();
  const order = ["skip"];
  for (let presses = 0; presses < 60 && !order.includes("copy"); presses += 1) {
    await page.keyboard.press("Tab");
    const at = await page.evaluate(() => {
      const element = document.activeElement;
      const seen = getComputedStyle(element).outlineStyle !== "none" || element.type === "radio";
      return { name: element.id || (element.classList.contains("copy") && !element.closest("#verdict-next") ? "copy" : element.tagName), seen };
    });
    assert.ok(at.seen, `the focus on ${at.name} cannot be seen`);
    order.push(at.name);
  }
  const wanted = ["skip", "check-button", "check-deep", "filter-difference", "filter-namespace", "filter-resource", "filter-age", "filter-q",
    "filter-reset", "copy"];
  assert.deepEqual(order.filter((name) => wanted.includes(name)), wanted, `the order is ${order.join(", ")}`);
}

async function copies(page, planted) {
  const button = row(page, planted.missed).getByRole("button");
  const command = await row(page, planted.missed).locator(".command code").textContent();
  await button.focus();
  await page.keyboard.press("Enter");
  await row(page, planted.missed).getByRole("button", { name: "Copied the command for" }).waitFor();
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), command);
}

/** A check with values, by keyboard: the mismatched key shows, and the focus stays on the button. */
async function checkNow(page, planted) {
  assert.equal(await row(page, planted.mismatched).count(), 0, "values were compared already");
  await page.locator("#check-button[aria-disabled=false]", { hasText: "Check now" }).waitFor();
  await page.locator("#check-deep").focus();
  await page.keyboard.press("Space");
  await page.locator("#check-button").focus();
  // A comparison may be over before this side looks: what is shown on the way is written down in the page.
  await page.evaluate(() => {
    const [form, button, bar] = ["check-now", "check-button", "check-progress"].map((id) => document.getElementById(id));
    window.seen = new Set();
    new MutationObserver(() => {
      const disabled = button.getAttribute("aria-disabled") === "true";
      if (disabled && button.textContent === "Checking…" && !bar.hidden) window.seen.add(document.getElementById("check-status").textContent);
    }).observe(form, { attributes: true, childList: true, characterData: true, subtree: true });
  });
  await page.keyboard.press("Enter");
  await row(page, planted.mismatched).waitFor();
  await differences(page, "NOT CONSISTENT: 1 missed key, 1 mismatched value, 1 surplus key");
  const seen = await page.evaluate(() => [...window.seen]);
  assert.ok(seen.some((text) => text.startsWith("Comparing keys and values: ")), `no progress was shown, only ${JSON.stringify(seen)}`);
  await page.locator("#check-button[aria-disabled=false]", { hasText: "Check now" }).waitFor();
  assert.equal(await page.evaluate(() => document.activeElement.id), "check-button", "the focus was lost");
  await page.locator("#check-deep").uncheck();
}

async function themes(page) {
  const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const light = await background();
  await page.locator("#theme input[value=dark]").check();
  const dark = await background();
  assert.notEqual(dark, light, "dark looks like light");
  await accessible(page, "the dark dashboard with differences");
  await shot(page, "dashboard-dark", "#differences");
  await page.locator("#theme input[value=light]").check();
  assert.equal(await background(), light);
  await accessible(page, "the light dashboard with differences");
  await page.locator("#theme input[value=auto]").check();
  await page.emulateMedia({ colorScheme: "dark" });
  assert.equal(await background(), dark, "Auto does not follow the system");
  await page.emulateMedia({ colorScheme: "light" });
  assert.equal(await background(), light);
}

/** The arrow keys move along the checks, and the table says the same. */
async function timeline(page) {
  const marks = page.locator("#timeline .mark");
  await marks.last().focus();
  await page.keyboard.press("ArrowLeft");
  const label = await page.evaluate(() => document.activeElement.getAttribute("aria-label"));
  assert.equal(await page.locator("#strip-readout").textContent(), label);
  await page.locator("#timeline summary").click();
  await page.locator("#timeline tbody tr", { hasText: /\dCONSISTENT/ }).first().waitFor();
  await page.locator("#timeline summary").click();
}

/** Nothing hangs over the edge of a telephone. */
async function narrow(page) {
  for (const width of [390, 360]) {
    await page.setViewportSize({ width, height: 800 });
    const over = await page.evaluate(() => document.documentElement.scrollWidth - window.innerWidth);
    assert.ok(over <= 0, `at ${width} px the page is ${over} px too wide`);
  }
  await accessible(page, "the narrow dashboard");
  await page.setViewportSize({ width: 1280, height: 900 });
}

async function login(watched) {
  const { page } = watched;
  watched.allowNetworkErrors(true);
  const link = `${flags["login-url"]}?difference=missed&q=%22a%26b%22`;
  await page.goto(link);
  await page.getByLabel("Token").waitFor();
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    await accessible(page, `the ${colorScheme} sign-in page`);
  }
  await page.getByLabel("Token").fill(`not-${flags.token}`);
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.locator("#message", { hasText: /\S/ }).waitFor();
  await accessible(page, "the sign-in page with its message");
  await page.getByLabel("Token").fill(flags.token);
  await page.keyboard.press("Enter");
  await page.locator("#connection[data-state=live]").waitFor();
  assert.equal(page.url(), link, "the sign-in has lost the filters");
  assert.equal(await page.getByLabel("Key contains").inputValue(), '"a&b"');

  // Another monitor on this host does not end the first one's session.
  await page.goto(flags["other-url"]);
  await page.getByLabel("Token").fill(flags["other-token"]);
  await page.keyboard.press("Enter");
  await page.locator("#connection[data-state=live]").waitFor();
  assert.equal((await page.goto(link)).status(), 200);
  watched.allowNetworkErrors(false);
  await verdict(page, "good", /^Protected$/);
}

/** A picture of the page down to an element. */
async function shot(page, name, last) {
  await page.evaluate(() => { document.activeElement?.blur(); window.scrollTo(0, 0); });
  await page.mouse.move(0, 0);
  const { y, height } = await page.locator(last).boundingBox();
  const clip = { x: 0, y: 0, width: 1280, height: Math.ceil(y + height + 24) };
  await page.screenshot({ path: join(flags.screenshots, `${name}.png`), fullPage: true, clip });
}
