// Chromium, and people with a passkey in its virtual authenticator.

import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { run } from "./cluster.mjs";

// Unlike `import`, this looks in NODE_PATH.
const require = createRequire(import.meta.url);
const { chromium } = require("playwright-core");
export const axe = require("axe-core");
/** Only ends what hangs. */
export const PATIENCE_MS = 120_000;

/** The browser really trusts the certificate. If the test ignored errors of TLS, passkeys would work here, and not for people. */
export async function launch(cluster) {
  const home = join(cluster.dir, "home");
  const store = `sql:${home}/.pki/nssdb`;
  mkdirSync(`${home}/.pki/nssdb`, { recursive: true });
  await run("certutil", ["-d", store, "-N", "--empty-password"]);
  await run("certutil", ["-d", store, "-A", "-t", "P,,", "-n", "conclave", "-i", cluster.path("console.pem")]);
  const executablePath = process.env.CHROMIUM ?? (await run("sh", ["-c", "command -v chromium"])).trim();
  const args = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic"];
  return chromium.launch({ executablePath, args, env: { PATH: process.env.PATH, HOME: home } });
}

export class Person {
  /** What the browser has refused to do, and what the script has thrown. */
  faults = [];

  /** Adds a passkey at the first node, and signs in there. */
  static async enrol(browser, cluster, name) {
    const it = Object.assign(new Person(), { name, context: await browser.newContext({ viewport: { width: 1120, height: 640 } }) });
    it.context.setDefaultTimeout(PATIENCE_MS);
    it.page = await it.context.newPage();
    it.page.on("pageerror", (error) => it.faults.push(error.message));
    it.page.on("console", (message) => /Content Security Policy|Trusted/.test(message.text()) && it.faults.push(message.text()));
    const devtools = await it.context.newCDPSession(it.page);
    await devtools.send("WebAuthn.enable");
    const options = { protocol: "ctap2", transport: "internal", hasResidentKey: true, hasUserVerification: true, isUserVerified: true };
    await devtools.send("WebAuthn.addVirtualAuthenticator", { options });

    await it.page.goto(`${cluster.urls[0]}/enrol`);
    await it.page.getByLabel("The code").fill(await cluster.code(name));
    for (const step of ["Check the code", "Make a passkey", "Sign in with a passkey"]) await it.press(step);
    it.fingerprint = (await cluster.json(name, "console passkeys")).passkeys.at(-1).fingerprint;
    return it;
  }

  /** Signs in if this node has no session yet. */
  async open(url) {
    if ((await this.page.goto(url)).status() === 401) await this.press("Sign in with a passkey");
  }

  /** Presses a button or follows a link, and waits for the next page. */
  async press(name, role = "button") {
    await Promise.all([this.page.waitForEvent("load"), this.page.getByRole(role, { name, exact: true }).first().click()]);
  }

  follow(name) {
    return this.press(name, "link");
  }

  async reads(pattern, where = "main") {
    assert.match(await this.page.locator(where).innerText(), pattern);
  }

  /** Waits until the open page has renewed itself. */
  comesToRead(text) {
    return this.page.locator("main").getByText(text).first().waitFor();
  }
}
