// Reads the site in Chromium, from file://, as a user of the package does.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";

// Unlike `import`, this looks in NODE_PATH.
const { chromium } = createRequire(import.meta.url)("playwright-core");
const folder = mkdtempSync(join(tmpdir(), "conclave-site-"));
const site = `${pathToFileURL(folder)}/`;
const faults = [];
let browser, page;

before(async () => {
  execFileSync(fileURLToPath(new URL("../../../cluster/release/book.py", import.meta.url)), [folder]);
  const executablePath = process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
  const args = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic"];
  browser = await chromium.launch({ executablePath, args });
  page = await browser.newPage({ viewport: { width: 1280, height: 800 }, offline: true });
  page.setDefaultTimeout(120_000);
  page.on("pageerror", (error) => faults.push(error.message));
  page.on("request", (request) => /^(file|data):/.test(request.url()) || faults.push(`a request for ${request.url()}`));
});

afterEach(() => assert.deepEqual(faults.splice(0), []));

after(async () => {
  await browser?.close();
  rmSync(folder, { recursive: true });
});

/** The pages of the results, best first. */
async function search(query) {
  if (!(await page.isVisible("#mdbook-searchbar"))) {
    await page.goto(`${site}index.html`);
    await page.click("#mdbook-search-toggle");
  }
  await page.fill("#mdbook-searchbar", query);
  await page.press("#mdbook-searchbar", "End");
  await page.locator("#mdbook-searchresults-header", { hasText: `'${query}'` }).waitFor();
  const links = await page.locator("#mdbook-searchresults a").evaluateAll((all) => all.map((link) => link.href));
  return links.map((link) => link.slice(site.length).split("?")[0]);
}

test("a word finds its page first", async () => {
  assert.equal((await search("rekey"))[0], "operate/rekey.html");
  assert.equal((await search("ConclaveNoLeader"))[0], "operate/runbooks/no-leader.html");
});

test("a flag finds its command, and not its words", async () => {
  assert.equal((await search("--rotate-every"))[0], "reference/cli.html");
  for (const teaser of await page.locator(".teaser").allInnerTexts()) assert.match(teaser, /--rotate-every/);
});

test("the manual comes before the decision records", async () => {
  const isRecord = (await search("tombstone")).map((path) => path.startsWith("adr/"));
  assert.ok(!isRecord[0] && isRecord.includes(true));
});

test("signs in a query are only text", async () => {
  assert.deepEqual(await search("(zzz[\\"), []);
});

test("a reason leads to its row", async () => {
  assert.equal((await search("KEY_STATE"))[0], "reference/reasons.html");
  await page.locator("#mdbook-searchresults a").first().click();
  await page.waitForFunction(() => {
    const top = document.getElementById("key_state")?.getBoundingClientRect().top;
    return top > 0 && top < window.innerHeight;
  });
});

test("the navigation leads to a page, and marks it", async () => {
  await page.goto(`${site}index.html`);
  // Once a page has loaded, the navigation also has its headings, and one of them is "Set up".
  const chapters = page.locator("#mdbook-sidebar a:not(.header-in-summary)");
  for (const [name, path] of [["Operate", "contents-operate"], ["Set up", "contents-set-up"], ["Install", "operate/install"]]) {
    await chapters.and(page.getByRole("link", { name, exact: true })).click();
    await page.waitForURL(`${site}${path}.html`);
  }
  assert.equal(await page.innerText("#mdbook-sidebar .active"), "Install");
});

test("a page with Rust does not call the playground", async () => {
  await page.goto(`${site}guides/first-encrypt.html`);
  assert.ok((await page.locator(".language-rust").count()) > 0);
  assert.equal(await page.locator(".playground").count(), 0);
});

test("no table is wider than the page, on a desktop or on a phone", async () => {
  for (const width of [1280, 390]) {
    await page.setViewportSize({ width, height: 800 });
    for (const path of ["reference/reasons.html", "reference/state-matrix.html", "start/comparison.html"]) {
      await page.goto(site + path);
      const excess = await page.locator("html, .table-wrapper").evaluateAll((all) => all.map((box) => box.scrollWidth - box.clientWidth));
      assert.ok(excess.length > 1 && Math.max(...excess) <= 1, `${path} at ${width} pixels`);
    }
  }
});
