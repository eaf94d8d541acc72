// Drives Chromium against the monitor of a pair without Kubernetes. tests/integration/tests/etcd/dashboard.rs starts it.
// Usage: node dashboard-plain.mjs --url URL

import assert from "node:assert/strict";
import { parseArgs } from "node:util";
import { accessible, launch, watchedPage } from "./browser.mjs";
import { say, step } from "./partner.mjs";
import { runChecks } from "./script.mjs";

const { values: flags } = parseArgs({ options: { url: { type: "string" } } });
const browser = await launch();
const { page, troubles, allowNetworkErrors } = await watchedPage(await browser.newContext());
const rows = page.locator("#differences-rows tr");
await runChecks(browser, { page, troubles }, async () => {
  for (const part of [surplus, brake, outage]) await part();
  assert.deepEqual(troubles, []);
});

async function surplus() {
  await page.goto(flags.url);
  await verdict("notice", "Protected", "NOT CONSISTENT: 2 surplus keys");
  await rows.nth(1).waitFor();
  const commands = await rows.locator(".command code").allTextContents();
  await page.getByLabel("Key contains").fill("日本");
  await rows.nth(1).waitFor({ state: "detached" });
  assert.equal(await rows.locator("code.key").textContent(), "/odd/日本語");
  await page.getByRole("button", { name: "Clear" }).click();
  say({ step: "commands", commands });
  await verdict("good", "Protected", /^CONSISTENT$/);
}

async function brake() {
  await step("pruned", "braked");
  await verdict("bad", "Not protected: the brake has paused replication", "1500 missed keys, 300 surplus keys");
  assert.match(await page.locator("#notices").textContent(), /would delete 300 keys \(first keys: \/app\//);
  await rows.first().getByText("End the pause").waitFor();
  assert.doesNotMatch(await page.locator("main").textContent(), /kubectl/);
  assert.ok(await page.locator("#differences-unlisted").isHidden());
}

async function outage() {
  allowNetworkErrors(true);
  await page.goto(await step("braked-seen", "restarted"));
  await verdict("bad", "Not protected: the primary does not answer", "Last completed check: NOT CONSISTENT: 1500 missed keys");
  await page.getByText("The list is incomplete. It omits 1,600 differences").waitFor();
  await rows.first().getByText("this may have changed since").waitFor();
  await page.getByLabel("Key contains").fill("/new/1499");
  await page.getByText("No listed difference matches these filters, but an omitted one may.").waitFor();
  await accessible(page, "the dashboard with an incomplete list");
}

async function verdict(tone, title, line) {
  const section = page.locator(`#verdict[data-tone=${tone}]`, { has: page.getByRole("heading", { name: title, exact: true }) });
  await section.locator("#verdict-lines").getByText(line).waitFor();
}
