// What people do in the console, in a real browser. The tests build on each other.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { PATIENCE_MS, Person, axe, launch } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const PICTURES = new URL("../../../docs/operate/console/", import.meta.url).pathname;
const PAGE_BYTES_MAX = 50_000;
const KEYS = process.env.ALL_TESTS === "yes" ? 100_000 : 1_000;
const LAST = String(KEYS - 1).padStart(6, "0");
const CARDS = "/key?name=payments%2Fcard-pan";
let cluster, browser, urls, admin, alice, bob;
const figures = [];

/** Checks the open page in both colours and on a phone, and takes its pictures. */
async function inspect({ page, faults }, name) {
  await page.evaluate(axe.source);
  for (const [colorScheme, width] of [["light", 1120], ["dark", 1120], ["light", 360]]) {
    await Promise.all([page.emulateMedia({ colorScheme }), page.setViewportSize({ width, height: 640 })]);
    const { violations, passes } = await page.evaluate(() => axe.run({ preload: false, rules: { "target-size": { enabled: true } } }));
    assert.ok(passes.some((it) => it.id === "color-contrast"));
    assert.deepEqual(violations.map((it) => `${it.id}: ${it.nodes[0].html}`), [], `${name}, ${colorScheme}, ${width} pixels`);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than ${width} pixels`);
    if (process.env.SCREENSHOTS === "yes" && width > 360) {
      const clip = { x: 0, y: 0, width, height: 1000 };
      await page.screenshot({ path: `${PICTURES}${name}-${colorScheme}.png`, fullPage: true, clip, caret: "initial" });
    }
  }
  await page.setViewportSize({ width: 1120, height: 640 });
  assert.deepEqual(faults, []);
}

/** Checks the size of a page with its stylesheet and its script. Reports the time, but does not judge it. */
async function weigh({ page }, path) {
  const { bytes, ms } = await page.evaluate(async (path) => {
    const load = async (it) => (await (await fetch(it)).arrayBuffer()).byteLength;
    const times = [];
    for (let round = 0; round < 9; round++) {
      const start = performance.now();
      await load(path);
      times.push(performance.now() - start);
    }
    return { bytes: (await load(path)) + (await load("/console.css")) + (await load("/console.js")), ms: times.sort((a, b) => a - b)[4] };
  }, path);
  figures.push(`${path}: ${bytes} bytes, ${ms.toFixed(0)} ms`);
  assert.ok(bytes < PAGE_BYTES_MAX, figures.at(-1));
}

before(async () => {
  cluster = await Cluster.start();
  [browser, { urls }] = [await launch(cluster), cluster];
  await cluster.rules("allow alice operator on *", "allow bob read on legacy", "allow app user on payments", "allow carol decrypt on payments when context.tenant = acme");
  await cluster.admin("key create payments/card-pan --protection hsm --rotate-every 90d --label team=cards");
  await cluster.admin("key create legacy/reports --label data=reports-2019");
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

test("a person adds a passkey, and signs in with it at any node", async () => {
  [admin, alice, bob] = await Promise.all(["admin", "alice", "bob"].map((name) => Person.enrol(browser, cluster, name)));
  await alice.comesToRead(/All 3 nodes are unsealed\. The cluster has \d warnings?\./);
  const [{ name, httpOnly, secure, sameSite }] = await alice.context.cookies();
  assert.deepEqual([name, httpOnly, secure, sameSite], ["__Host-conclave", true, true, "Strict"]);

  await alice.page.goto(`${urls[1]}/keys?find=card`);
  await inspect(alice, "sign-in");
  await alice.press("Sign in with a passkey");
  await alice.reads(/payments\/card-pan/);
  await alice.page.goto(`${urls[1]}/enrol`);
  await inspect(alice, "enrol");
});

test("the page follows an unseal of another node", async () => {
  await alice.open(`${urls[0]}/custody`);
  await cluster.admin("custody seal --node 3");
  await alice.comesToRead("node3 is sealed. 2 more custodians must submit a share.");
  await cluster.unseal("bob");
  await alice.comesToRead("1 more custodian must submit a share.");
  await alice.reads(/^bob/, ".circles [data-full]");
  await alice.reads(/Unseal node3[^]*conclave custody attend/);
  assert.equal(await alice.page.locator("main input, main textarea").count(), 0);
  await inspect(alice, "custody");

  // A sealed node has a console, too.
  await bob.open(urls[2]);
  await bob.reads(/node3 is sealed\. The cluster has[^]*no backup/);
  await cluster.unseal("alice");
  await alice.comesToRead("No node is sealed.");
});

test("a key is rotated, suspended and resumed, also without the script", async () => {
  const context = await browser.newContext({ javaScriptEnabled: false, storageState: await admin.context.storageState() });
  context.setDefaultTimeout(PATIENCE_MS);
  const plain = Object.assign(new Person(), { page: await context.newPage() });
  await plain.page.goto(urls[0] + CARDS);
  await cluster.admin("key set-rewrap payments/card-pan --rewrap-by-hand");
  await cluster.as("app", "datakey generate payments/card-pan --register");
  for (const uses of [40, 900]) {
    await cluster.many(uses, () => "/v1/payments/encrypt/card-pan", { plaintext: "eA==" });
    await plain.press("Rotate now");
  }
  await cluster.many(300, () => "/v1/payments/encrypt/card-pan", { plaintext: "eA==" });
  await plain.press("Suspend");
  assert.match((await cluster.json("admin", "key get payments/card-pan")).state, /suspended/i);
  await plain.press("Resume");
  await plain.reads(/3\s+Active\s+300 items\s+It is the primary version[^]*41 items\s+It still wraps 1 data key/);
  await admin.open(urls[0] + CARDS);
  await inspect(admin, "key");
});

test("the forms of an administrator suit everybody", async () => {
  await cluster.rules("allow admin user on payments");
  await admin.follow("Try it");
  await admin.page.getByLabel("Text", { exact: true }).fill("4111 1111 1111 1111");
  await admin.press("Encrypt");
  await inspect(admin, "try");
  await admin.open(`${urls[0]}/keys/new`);
  await inspect(admin, "new-key");
  await admin.open(`${urls[0]}/access/edit?keyring=payments`);
  const rules = admin.page.getByLabel("One rule on each line");
  await rules.fill((await rules.inputValue()).replace("allow app user", "allow billing encrypt"));
  await admin.press("Preview");
  await inspect(admin, "rules");
  await admin.open(`${urls[0]}/access/credentials`);
  await inspect(admin, "credentials");
});

test("a form that is sent again shows no secret that does not work", async () => {
  const pages = await admin.page.evaluate(async () => {
    const body = new URLSearchParams(new FormData(document.querySelector("form.fields")));
    Object.entries({ principal: "billing", scope: "payments" }).forEach(([name, value]) => body.set(name, value));
    const send = async () => (await fetch("/access/credentials", { method: "POST", body })).text();
    return [await send(), await send()];
  });
  assert.deepEqual(pages.map((it) => it.includes("Copy this secret")), [true, false]);
});

test("two people approve a destruction, at two nodes", async () => {
  // A new `require` rule needs its own approvals.
  await cluster.rules(...[admin, alice, bob].map((it) => `enrol ${it.name} ${it.fingerprint} on legacy`));
  const rule = await cluster.propose("admin", "access add", "require 2 of admin,alice,bob for destroy on legacy");
  for (const [person, url] of [[alice, urls[0]], [bob, urls[2]]]) {
    await person.open(`${url}/approvals/${rule}`);
    await person.press("Sign with my passkey");
  }

  // The editor cannot take this rule away without the approvers.
  await admin.open(`${urls[0]}/access/edit?keyring=legacy`);
  await admin.page.getByLabel("One rule on each line").fill("");
  for (const step of ["Preview", "Change the rules"]) await admin.press(step);
  assert.match(await cluster.admin("access list legacy"), /require 2 of/);
  await cluster.admin("proposal withdraw", admin.page.url().match(/approvals\/(\d+)/)[1]);

  await admin.open(`${urls[0]}/key?name=legacy/reports`);
  await admin.follow("Destroy…");
  await inspect(admin, "destroy");
  for (const [typed, pattern] of [["legacy/report", /nothing was done/], ["legacy/reports", /admin asks to destroy key legacy\/reports in 30d/]]) {
    await admin.open(`${urls[0]}/key/destroy?name=legacy/reports`);
    await admin.page.getByLabel("Type the name of the key").fill(typed);
    await admin.press("Schedule the destruction");
    await admin.reads(pattern);
  }

  // The chart shows one minute, and on a busy machine the earlier uses are older.
  await cluster.many(128, () => "/v1/payments/encrypt/card-pan", { plaintext: "eA==" });
  await alice.open(urls[0]);
  await alice.reads(/One thing waits for you[^]*legacy\/reports[^]*asked for by admin/);
  assert.match(await alice.page.locator(".chart").getAttribute("aria-label"), /busiest second had [\d,]{2,} uses/);
  await inspect(alice, "now");
  await alice.follow("Approvals");
  await inspect(alice, "approvals");
  await alice.follow(/Review/);
  await alice.press("Sign with my passkey");
  const proposal = alice.page.url();
  await bob.open(proposal);
  await bob.reads(/admin asks to\n {2}destroy key legacy\/reports in 30d[^]*Last use\s+never[^]*data = reports-2019[^]*alice has signed/);
  await inspect(bob, "proposal");
  await weigh(bob, new URL(proposal).pathname);

  // The pages of one node are not enough.
  await bob.press("Sign with my passkey");
  assert.match((await cluster.json("admin", "key get legacy/reports")).state, /^active/i);
  await alice.open(urls[0]);
  await alice.reads(/One thing waits for you[^]*somebody must sign at a second node/);
  await bob.follow("at node3");
  await bob.press("Sign again at this node");
  await bob.reads(/Yours was the last signature/);
  await admin.open(`${urls[0]}/key?name=legacy/reports`);
  await admin.reads(/Destruction scheduled[^]*in 30 days/);
});

test("the tail shows new records, and each record has a proof", async () => {
  await alice.open(`${urls[0]}/audit`);
  await cluster.encrypt("bob", "payments/card-pan").catch(() => {});
  await alice.comesToRead("PERMISSION_DENIED");
  await inspect(alice, "audit");
  const rows = async (query) => {
    await alice.open(`${urls[0]}/audit?${query}`);
    return alice.page.locator("tbody tr").allInnerTexts();
  };
  assert.equal((await rows("key=payments&principal=app")).length, 1);
  assert.equal((await rows("key=legacy/reports&outcome=denied")).length, 0);
  assert.equal((await rows("to=2020-01-01")).length, 0);
  assert.equal((await rows("from=2100-01-01")).length, 0);
  const { record } = await cluster.json("admin", "audit list --start 500 --limit 1");
  const [newest] = await rows(`to=${record.time}`);
  assert.ok(Number.parseInt(newest) < 500 && Number.parseInt(newest) > 300, newest);
  assert.match((await rows("outcome=denied&principal=bob")).join(), /^[\d,]+\s+\S+ \S+\s+bob\s+\w+\s+payments\/card-pan\s+denied/);

  await Promise.all([alice.page.waitForEvent("load"), alice.page.locator("tbody a").first().click()]);
  await alice.reads(/by bob/);
  await inspect(alice, "record");
  const proof = await alice.page.evaluate(async () => (await fetch(document.querySelector("a[download]").href)).text());
  writeFileSync(cluster.path("proof"), proof);
  const { verifier_key } = await cluster.json("admin", "audit root");
  assert.match(await cluster.admin("audit verify", cluster.path("proof"), "--verifier-key", verifier_key), /bob[^]*proved/);
});

test("an auditor of one keyring reads only its records", async () => {
  await cluster.rules("allow bob audit on legacy");
  await bob.open(`${urls[0]}/audit`);
  await bob.reads(/Name a keyring/);
  await bob.open(`${urls[0]}/audit?key=legacy`);
  await bob.reads(/ScheduleKeyDestruction[^]*CreateKey/);
  for (const path of ["/audit?key=payments", "/audit/0", "/audit/0/proof", CARDS, "/evidence?act=compute", "/access?key=payments&principal=app"]) {
    assert.equal((await bob.page.goto(urls[0] + path)).status(), 403, path);
  }
});

test("the page on access says who may use a key, and why", async () => {
  await alice.open(urls[0] + CARDS);
  await alice.follow("Who may use it");
  await alice.reads(/app\s+Yes\s+the rule allow app user on payments[^]*carol\s+No\s+.*a condition of the rule/);
  await inspect(alice, "access");
  await alice.page.getByLabel("Who").fill("bob");
  await alice.press("Test");
  await alice.reads(/^No\. bob lacks/);
});

test("the inventory shows the share of classical uses, and their callers", async () => {
  await cluster.admin("key create payments/receipts --algorithm ed25519");
  await cluster.json("app", "key csr payments/receipts --subject", "CN=receipts");
  await alice.follow("Keys");
  await alice.follow("Which keys does a quantum computer break?");
  await alice.reads(/^[1-9]\d* % of all uses[^]*app\s+payments\/receipts\s+1\b/, "main");
  await inspect(alice, "inventory");
});

test("the page on evidence computes the same lines as a pack", async () => {
  await alice.follow("Evidence");
  assert.doesNotMatch(await alice.page.locator("main").innerText(), /Proved/);
  await alice.press("Compute");
  await inspect(alice, "evidence");
  const command = (await alice.page.locator("pre").innerText()).replace(/^conclave | pack\.tar$/g, "");
  const { lines } = await cluster.json("alice", command, cluster.path("pack.tar"));
  const grades = await alice.page.locator(".controls .state").allInnerTexts();
  assert.deepEqual(grades.map((it) => it.toLowerCase()), lines.map((it) => it.grade));
  await alice.reads(/Unseals: [34]\./);
});

test("the clouds show what differs, and no markup of theirs", async () => {
  await alice.follow("Clouds");
  await alice.reads(/No cloud is connected/);
  await cluster.rules("allow app bridge on clouds");
  await cluster.admin("cloud target add clouds/aws-prod --aws 123456789012/eu-central-1 --trust-bridge app --without-approvals");
  await cluster.admin("cloud target add clouds/google --google acme/europe-west1/keys");
  await cluster.admin("key create clouds/orders --exportable");
  await cluster.admin("cloud push clouds/orders --to clouds/aws-prod");
  await alice.follow("Clouds");
  await alice.reads(/the copy waits for the bridge[^]*no bridge has listed this target yet/, "main");

  const [daysAgo, markup] = [(days) => [[1, Math.floor(Date.now() / 1000) - days * 86400]], "<img src=x onerror=alert(1)>"];
  const other = (name, days) => [4, [[1, `id of ${name}`], [2, name], [3, 1], [10, daysAgo(days)], [11, daysAgo(days >> 1)]]];
  const failed = [3, [[1, "clouds/orders"], [2, [[3, 5], [13, "another key has the name conclave-orders"]]]]];
  const many = Array.from({ length: 50 }, (_, it) => other(`team-${it}`, 30 + it));
  await cluster.report("clouds/aws-prod", [failed, other("conclave-orders", 400), other("legacy-backups", 903), ...many, [5, 1]]);
  await cluster.report("clouds/google", [other(markup, 41), [5, 1]]);
  await alice.follow("Clouds");
  await alice.reads(/1 key in the clouds[^]*another key has the name/, "main");
  await inspect(alice, "clouds");
  await alice.follow("clouds/google");
  assert.deepEqual(await alice.page.locator("tbody th").allInnerTexts(), [markup]);
  await alice.follow("Clouds");
  await alice.follow("clouds/aws-prod");
  await inspect(alice, "target");
  await alice.follow("Next page");
  await alice.reads(/team-9/, "tbody");
  await bob.open(`${urls[0]}/clouds?target=clouds/aws-prod`);
  assert.doesNotMatch(await bob.page.locator("main").innerText(), /legacy-backups/);
});

test(`a key is found among ${KEYS}`, async () => {
  await cluster.many(KEYS, (it) => `/v1/tenants/keys/customer-${String(it).padStart(6, "0")}`, {});
  await alice.follow("Keys");
  await inspect(alice, "keys");
  await alice.follow("Next page");
  await alice.reads(/^tenants\/customer-000045$/, "tbody tr:first-child th");
  for (const [text, name] of [[`MER-${LAST}`, `tenants/customer-${LAST}`], ["team=cards", "payments/card-pan"]]) {
    await alice.page.getByRole("searchbox").fill(text);
    await alice.press("Find");
    assert.deepEqual(await alice.page.locator("tbody th").allInnerTexts(), [name]);
  }
});

test("each page is small", async (t) => {
  await alice.open(urls[1]);
  const paths = ["/", "/custody", "/approvals", "/keys", `/keys?find=${LAST}`, CARDS, "/audit", "/audit?principal=nobody", "/audit/7"];
  for (const path of [...paths, "/access?key=payments/card-pan", "/clouds", "/clouds?target=clouds/aws-prod", "/evidence", "/account"]) await weigh(alice, path);
  figures.forEach((it) => t.diagnostic(it));
});

test("a person signs out everywhere, with the keyboard alone", async () => {
  await alice.open(`${urls[0]}/account`);
  await alice.reads(/1 passkey and 2 sessions/);
  assert.equal(await alice.page.locator("#rule").innerText(), `enrol alice ${alice.fingerprint} on KEYRING`);
  await inspect(alice, "account");
  const other = await alice.context.newPage();
  await other.goto(urls[1]);
  await alice.page.bringToFront();
  // The first link skips the menu.
  for (const key of ["Tab", "Enter", "Tab"]) await alice.page.keyboard.press(key);
  await Promise.all([alice.page.waitForEvent("load"), alice.page.keyboard.press("Enter")]);
  await alice.reads(/^Sign in\./);
  await other.bringToFront();
  await other.getByText("The session has ended").waitFor();
  await bob.open(urls[0]);
  await bob.comesToRead("nodes are unsealed");
});

test("a page says when it is out of date", async () => {
  cluster.process.kill("SIGSTOP");
  try {
    await bob.comesToRead("This node has failed to update the page");
    assert.doesNotMatch(await bob.page.locator("main").innerText(), /unsealed/i);
  } finally {
    cluster.process.kill("SIGCONT");
  }
  await bob.comesToRead("All 3 nodes are unsealed");
});
