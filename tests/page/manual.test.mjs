// The manual at /docs, on a server that has no leader.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { inspect, launch, picture, tidy, user, visit } from "./browser.mjs";
import { Cluster, until } from "./cluster.mjs";

const cluster = new Cluster();
let browser;

before(async () => {
  cluster.spawn("s1");
  await until("the server answers", async () => (await fetch(`${cluster.url("s1")}docs`)).ok);
  browser = await launch();
});

after(async () => {
  await browser?.close();
  cluster.stop();
});

for (const [width, colorScheme] of [[1_440, "light"], [390, "dark"]]) {
  test(`a reader finds a runbook and another page at ${width} pixels`, async () => {
    const context = await user(browser, { viewport: { width, height: 900 }, colorScheme });
    const page = await visit(context, `${cluster.url("s1")}docs`);
    await inspect(page, `manual-${width}`);
    await page.getByRole("searchbox").fill("quorum lost");
    await page.keyboard.press("Enter");
    await page.waitForURL(/q=quorum/);
    await picture(page, `manual-search-${width}`);
    await page.getByRole("link", { name: "quorum_lost", exact: true }).click();
    await page.waitForURL(/runbooks#quorum_lost$/);
    assert.equal(await page.locator(":target").innerText(), "quorum_lost");
    await picture(page, `manual-runbook-${width}`);
    if (width < 1_000) await page.getByRole("link", { name: "Contents" }).click();
    await page.getByRole("navigation", { name: "Contents" }).getByRole("link", { name: "Job options" }).click();
    await page.waitForURL(/docs\/runs$/);
    await picture(page, `manual-table-${width}`);
    await tidy(context);
    await context.close();
  });
}
