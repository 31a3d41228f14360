// The usual attacks on a site, with a real browser where the browser is part of the defence, and with forged requests elsewhere.

import assert from "node:assert/strict";
import { createHash, generateKeyPairSync, randomBytes, sign } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request } from "node:https";
import { after, before, test } from "node:test";
import { Person, launch } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const DOMAIN = "conclave.localhost";
const KEY = "/key?name=demo%2Ffirst";
const sha256 = (it) => createHash("sha256").update(it).digest();
const base64 = (it) => Buffer.from(it).toString("base64");
let cluster, browser, urls;

/** With `form`, it is a POST from the console's own page. A header that is `null` is left out. */
async function ask(url, { form, cookie, ...more } = {}) {
  const { host, hostname, port, pathname, search } = new URL(url);
  const all = { host, cookie: cookie ?? null, "sec-fetch-site": "same-origin", ...more };
  const headers = Object.fromEntries(Object.entries(all).filter(([, it]) => it !== null));
  const ca = readFileSync(cluster.path("console.pem"));
  const sent = request({ host: "127.0.0.1", servername: hostname, port, path: pathname + search, method: form ? "POST" : "GET", headers, ca });
  const [answer] = await once(sent.end(form && new URLSearchParams(form).toString()), "response");
  const text = Buffer.concat(await answer.toArray()).toString();
  return { status: answer.statusCode, headers: answer.headers, cookie: answer.headers["set-cookie"]?.[0].split(";")[0], text };
}

const status = async (...them) => (await ask(...them)).status;
const primary = async () => (await cluster.json("admin", "key get demo/first")).primary_version;

/** A passkey that signs whatever the test wants. */
class Passkey {
  pair = generateKeyPairSync("ec", { namedCurve: "P-256" });
  id = base64(randomBytes(16));
  key = this.pair.publicKey.export({ type: "spki", format: "der" });
  fingerprint = `SHA256:${base64(sha256(this.key)).replace(/=/g, "")}`;

  static async of(name) {
    const it = Object.assign(new Passkey(), { name });
    assert.equal(await it.add(await cluster.code(name)), 200);
    return it;
  }

  add(code, key = this.key) {
    return status(`${urls[1]}/enrol`, { form: { code, step: "passkey", id: this.id, key: base64(key) } });
  }

  sign(bytes, origin, { flags = 5, domain = DOMAIN, type = "webauthn.get", crossOrigin = false } = {}) {
    const client = JSON.stringify({ type, challenge: bytes.toString("base64url"), origin, crossOrigin });
    const data = Buffer.concat([sha256(domain), Buffer.from([flags, 0, 0, 0, 0])]);
    const assertion = sign("sha256", Buffer.concat([data, sha256(client)]), this.pair.privateKey);
    return { id: this.id, principal: base64(this.name), client_data: base64(client), authenticator_data: base64(data), assertion: base64(assertion) };
  }

  async form(url, { origin = url, ...how } = {}) {
    const [challenge, bytes] = (await ask(`${url}/challenge`)).text.split(" ");
    return { ...this.sign(Buffer.from(bytes, "base64"), origin, how), challenge };
  }

  async signIn(url) {
    const { cookie } = await ask(`${url}/session`, { form: await this.form(url) });
    assert.ok(cookie);
    return { cookie };
  }
}

before(async () => {
  cluster = await Cluster.start();
  [browser, { urls }] = [await launch(cluster), cluster];
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

test("no page is shown without a session", async () => {
  const paths = ["/", "/custody", "/approvals", "/keys", KEY, "/audit", "/audit/0/proof", "/access", "/evidence", "/account", "/x/console.js"];
  const cookies = [undefined, "__Host-conclave=admin:00", "__Host-conclave=", "__Host-conclave=:"];
  const answers = await Promise.all(paths.flatMap((path) => cookies.map((cookie) => ask(urls[0] + path, { cookie }))));
  assert.deepEqual(new Set(answers.map((it) => it.status)), new Set([401]));
  assert.equal(await status(urls[0], { host: "127.0.0.1" }), 421);
  assert.equal(await status(urls[0], { host: new URL(urls[1]).host }), 421);
});

test("a code works once, for its own principal, and is no session", async () => {
  const [old, code, passkey] = [await cluster.code("bob"), await cluster.code("bob"), new Passkey()];
  assert.equal(await status(urls[0], { cookie: `__Host-conclave=${code}` }), 401);
  for (const wrong of [old, code.replace("bob", "admin"), `${code}0`, "bob", ""]) assert.equal(await passkey.add(wrong), 401);
  assert.equal(await passkey.add(code, randomBytes(91)), 400);
  const answers = await Promise.all([passkey, new Passkey(), new Passkey()].map((it) => it.add(code)));
  assert.deepEqual(answers.sort(), [200, 401, 401]);
  await cluster.admin("console revoke --all --principal bob");
});

test("a passkey signs in only its owner, once, on this node's own page", async () => {
  const [admin, app] = [await Passkey.of("admin"), await Passkey.of("app")];
  const { size } = await cluster.json("admin", "audit root");
  const own = await app.form(urls[0]);
  for (const [why, form] of Object.entries({
    "another name": { ...own, principal: base64("admin") },
    "another name, with this name's id": { ...own, principal: base64("admin"), id: admin.id },
    "another time": { ...own, challenge: Number(own.challenge) + 1 },
    "another node's challenge": await app.form(urls[1], { origin: urls[0] }),
    "another node's page": await app.form(urls[0], { origin: urls[1] }),
    "a page in a frame": await app.form(urls[0], { crossOrigin: true }),
    "another domain": await app.form(urls[0], { domain: "localhost" }),
    "no PIN": await app.form(urls[0], { flags: 1 }),
    "no touch": await app.form(urls[0], { flags: 4 }),
    "another ceremony": await app.form(urls[0], { type: "webauthn.create" }),
  })) {
    const answer = await ask(`${urls[0]}/session`, { form });
    assert.deepEqual([answer.status, answer.cookie], [401, undefined], why);
  }
  // Nodes write these two by themselves, once a minute.
  const since = (await cluster.admin(`audit list --start ${size}`)).split("\n");
  assert.deepEqual(since.filter((it) => it && !/ (LoginsFailed|CertificateSeen) /.test(it)), [], "strangers write no record");
  const twice = await Promise.all([1, 2, 3].map(() => status(`${urls[0]}/session`, { form: own })));
  assert.deepEqual(twice.sort(), [303, 401, 401]);
});

test("a planted cookie never becomes a session, and a sign-in leads to no other site", async () => {
  const [passkey, planted] = [await Passkey.of("admin"), { cookie: `__Host-conclave=admin:${"ab".repeat(32)}` }];
  for (const next of ["//evil.example", "/\\evil.example", "https://evil.example", "/\t/evil.example", "/x\r\nset-cookie: a=b"]) {
    const { cookie, headers } = await ask(`${urls[0]}/session`, { ...planted, form: { ...(await passkey.form(urls[0])), next } });
    assert.deepEqual([headers.location, await status(urls[0], { cookie }), await status(urls[0], planted)], ["/", 200, 401]);
    // Another site of the domain can set only cookies without the prefix.
    assert.equal(await status(urls[0], { cookie: cookie.replace("__Host-", "") }), 401);
    assert.equal(await status(urls[0], { cookie: cookie.replace("admin:", "alice:") }), 401);
  }
});

test("a stolen cookie is useless on every node as soon as its session has ended", async () => {
  const ends = {
    "sign out": (session) => ask(`${urls[0]}/account`, { ...session, form: { act: "sign-out" } }),
    "the command line": () => cluster.as("carol", "console sign-out"),
    "a revoked passkey": (_, passkey) => cluster.admin("console revoke --principal carol", passkey.fingerprint),
    "a revoked certificate": () => cluster.admin("access revoke", cluster.path("carol.pem")),
  };
  for (const [how, end] of Object.entries(ends)) {
    const passkey = await Passkey.of("carol");
    const session = await passkey.signIn(urls[0]);
    const everywhere = () => Promise.all(urls.map((it) => status(it, session)));
    assert.deepEqual(await everywhere(), [200, 200, 200]);
    await end(session, passkey);
    assert.deepEqual(await everywhere(), [401, 401, 401], how);
    assert.equal(await status(`${urls[2]}/session`, { form: await passkey.form(urls[2]) }), how.includes("revoked") ? 401 : 303, how);
  }
  await assert.rejects(cluster.as("app", "console revoke --all --principal admin"), /may not/);
  await assert.rejects(cluster.as("app", "console passkeys --all"), /may not/);
});

test("a change needs the console's own page, and takes effect once", async () => {
  const [session, before] = [await (await Passkey.of("admin")).signIn(urls[0]), await primary()];
  const rotation = { ...session, form: { act: "rotate", once: "1" } };
  for (const site of ["cross-site", "same-site", "none", null]) {
    for (const path of [KEY, "/account", "/session", "/enrol"]) {
      assert.equal(await status(urls[0] + path, { ...rotation, "sec-fetch-site": site }), 403);
    }
  }
  assert.equal(await status(`${urls[0] + KEY}&act=rotate`, session), 200);
  assert.equal(await status(urls[0] + KEY, { ...session, form: { act: "rotate", x: "x".repeat(9_000) } }), 413);
  assert.equal(await status(urls[0] + KEY, { ...(await (await Passkey.of("app")).signIn(urls[0])), form: rotation.form }), 403);
  assert.equal(await primary(), before);
  for (const url of urls) assert.equal(await status(url + KEY, rotation), 303);
  assert.equal(await primary(), before + 1);
  await cluster.admin("console revoke --all");
});

test("another site of the same domain can neither post, read nor frame", async (t) => {
  const [admin, before] = [await Person.enrol(browser, cluster, "admin"), await primary()];
  const [cert, key] = ["pem", "key"].map((it) => readFileSync(cluster.path(`console.${it}`)));
  const html = `<iframe src="${urls[0] + KEY}"></iframe><form method=post action="${urls[0] + KEY}"><button name=act value=rotate>Win</button></form>`;
  const evil = createServer({ cert, key }, (_, answer) => answer.setHeader("content-type", "text/html").end(html)).listen(0, "127.0.0.1");
  t.after(() => evil.close().closeAllConnections());
  await once(evil, "listening");
  await admin.page.goto(`https://evil.${DOMAIN}:${evil.address().port}`);
  assert.equal(admin.page.frames()[1].url(), "chrome-error://chromewebdata/");
  await assert.rejects(admin.page.evaluate((url) => fetch(url, { credentials: "include", mode: "no-cors" }), urls[0] + KEY));
  await admin.press("Win");
  await admin.reads(/does not come from a page of this console/);
  assert.equal(await primary(), before);
});

test("nobody approves with the passkey of another principal", async () => {
  const [alice, bob] = [await Passkey.of("alice"), await Passkey.of("bob")];
  await cluster.rules(...[alice, bob].map((it) => `enrol ${it.name} ${it.fingerprint} on guarded`));
  const id = await cluster.propose("admin", "access add", "require 2 of admin,alice,bob for destroy on guarded");
  const { statement } = (await cluster.json("admin", "proposal list")).proposals[0];
  const [url, session] = [`${urls[0]}/approvals/${id}`, await bob.signIn(urls[0])];
  const approve = (form) => status(url, { ...session, form });
  assert.equal(await approve(alice.sign(sha256(statement), urls[0])), 400);
  assert.equal(await approve({ ...alice.sign(sha256(statement), urls[0]), id: bob.id }), 409);
  assert.equal(await approve(await bob.form(urls[0])), 409);
  assert.equal(await approve(bob.sign(sha256(statement), `https://evil.${DOMAIN}`)), 409);
  assert.equal(await approve(bob.sign(sha256(statement), `https://node2.node1.${DOMAIN}`)), 409);
  assert.equal(await status(url, await (await Passkey.of("app")).signIn(urls[0])), 404);
  assert.deepEqual((await cluster.json("admin", "proposal list")).proposals[0].approved_by, []);
  assert.equal(await approve(bob.sign(sha256(statement), urls[0])), 303);

  // A hostile node can add its own passkey for bob. The page offers only the one that has signed in.
  const planted = await Passkey.of("bob");
  assert.deepEqual((await ask(`${urls[0]}/account`, session)).text.match(/enrol bob \S+/g), [`enrol bob ${bob.fingerprint}`]);
  assert.equal(await status(urls[0], { cookie: session.cookie.replace(bob.fingerprint, planted.fingerprint) }), 401);
});

test("injected text stays text on every page", async () => {
  const poison = `'></script><i/id=injected>&lt;`;
  const full = `"${poison}\u202e`;
  const admin = await Person.enrol(browser, cluster, "admin");
  await cluster.admin("key label demo/first", `${full}=${full}`);
  await cluster.encrypt("app", "demo/first", "--context", `a=${full}`);
  await cluster.rules(`allow app decrypt on demo when context.a = "${poison}"`);
  await cluster.admin("custody seal --node 3 --reason", poison);
  const id = await cluster.propose("admin", "access add", "require 2 of admin,alice,bob for state on guarded");
  await cluster.admin("access add", "allow admin admin on guarded");
  const records = (await cluster.admin("audit list --limit 9 --output json")).trim().split("\n").map((it) => JSON.parse(it).sequence);
  const fields = ["name", "find", "after", "key", "principal", "act", "from", "to", "outcome", "before", "framework"];
  const pages = ["/", "/custody", "/approvals", `/approvals/${id}`, "/keys", KEY, "/key/destroy?name=demo/first", "/audit", "/access?key=demo/first"];
  const reflected = ["/keys", "/key", "/audit", "/access", "/evidence"].flatMap((path) => fields.map((it) => `${path}?${new URLSearchParams({ key: "demo", [it]: full })}`));
  const shown = new Set();
  for (const path of [...pages, "/evidence?act=compute", "/account", `/${encodeURIComponent(full)}`, ...records.map((it) => `/audit/${it}`), ...reflected]) {
    const answer = await admin.page.goto(urls[0] + path);
    assert.ok(answer.status() < 500, path);
    assert.match(answer.headers()["content-security-policy"], /^default-src 'none';.*frame-ancestors 'none'; require-trusted-types-for 'script'/);
    const [injected, text] = await admin.page.evaluate(() => [document.querySelector("#injected, i"), document.body.textContent]);
    assert.equal(injected, null, path);
    assert.ok(!text.includes("\u202e"), path);
    if (text.includes(poison)) shown.add(path.replace(/\d+$|\?.*/, ""));
  }
  for (const path of ["/key", "/key/destroy", "/access", "/audit/"]) assert.ok(shown.has(path), `${path} shows the text`);
  assert.deepEqual(admin.faults, []);
  // If some text ever became markup, the browser would still run none of it.
  await assert.rejects(admin.page.evaluate(() => (document.body.innerHTML = "<b>")), /TrustedHTML/);
});
