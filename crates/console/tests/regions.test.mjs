// What the console of a home says about its region.

import { test } from "node:test";
import { Person, launch } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

test("the console shows a region's lease, the root of its log, and a gap", async (t) => {
  const cluster = await Cluster.start(["--regions", "1"]);
  const browser = await launch(cluster);
  t.after(() => browser.close().then(() => cluster.stop()));
  await cluster.admin("region share demo region1 --lease 2s");
  const admin = await Person.enrol(browser, cluster, "admin");
  // The lease begins after the command, and on a busy machine it can end between two renewals.
  await admin.page.locator("#regions").getByRole("row", { name: /region1 demo \d/ }).waitFor();

  await cluster.admin("--profile region1-admin custody seal --all");
  await admin.page.locator("#regions").getByText("ended").waitFor();
  await admin.follow("Audit");
  await admin.reads(/Region region1 has a log of its own\. Record \d+ covers its first \d+ records\. gap It was last heard/, "#headline");
  await Promise.all([admin.page.waitForEvent("load"), admin.page.locator("#headline a").click()]);
  await admin.reads(/RegionRoot/);
});

test("the console of a pair says which site is home", async (t) => {
  const cluster = await Cluster.start(["--regions", "1", "--pair"]);
  const browser = await launch(cluster);
  t.after(() => browser.close().then(() => cluster.stop()));
  const admin = await Person.enrol(browser, cluster, "admin");
  await admin.reads(/This site, main, is home\. Site region1 is the standby/, "#regions");

  await cluster.admin("region switch-over region1");
  await admin.page.locator("#regions").getByText("Site region1 is home").waitFor();
});
