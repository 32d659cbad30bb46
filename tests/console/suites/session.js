// Signing in and out.
import assert from "node:assert/strict";
import { ADMIN_PASSWORD, ADMIN_TOKEN } from "../harness/cluster.js";

export async function signIn(tab, user, password) {
  await tab.fill({ User: user, Password: password });
  await tab.press("Sign in");
}

export function adminToken({ tab, test }) {
  test("the admin port asks for the admin token", async () => {
    await tab.page.goto(`${tab.adminOrigin}/console/topics`);
    await tab.fill({ "Admin token": ADMIN_TOKEN });
    await tab.press("Sign in");
    await tab.sees("orders");
    await tab.press("Sign out");
    await tab.field("Admin token").waitFor();
  });
}

export function signingIn({ cluster, tab, test }) {
  test("the sign-in form warns of plain HTTP, except on loopback", async () => {
    await cluster.start(1, 2, 3);
    await cluster.ready();
    await cluster.clients("load");
    await tab.page.goto(tab.remoteOrigin);
    await tab.sees("This connection is not encrypted");
    await tab.open("/console/topics?filter=ord");
    await tab.role("button", "Sign in").waitFor();
    assert.equal(await tab.page.getByText("not encrypted").count(), 0);
  });

  test("a wrong password is refused, and the right one leads to the address", async () => {
    await signIn(tab, "admin", "wrong");
    await tab.role("alert").waitFor();
    await tab.inspect("sign-in");
    await signIn(tab, "admin", ADMIN_PASSWORD);
    await tab.role("button", "Sign out").waitFor();
    await tab.isAt("/console/topics?filter=ord");
  });

  test("a lost cookie leads to the form and back, and scripts can read no secret", async () => {
    await tab.page.context().clearCookies();
    await signIn(tab, "admin", ADMIN_PASSWORD);
    await tab.counts(tab.rows("orders"), 1);
    await tab.isAt("/console/topics?filter=ord");
    const stored = await tab.page.evaluate(() => [
      document.cookie,
      localStorage.length,
      sessionStorage.length,
    ]);
    assert.deepEqual(stored, ["", 0, 0]);
    await tab.section("Cluster");
    await tab.sees("3 of 3");
  });
}
