// An administrator manages users, ACLs and quotas, and `alice` then sees what she was allowed.
import assert from "node:assert/strict";
import { MARKUP } from "../harness/cluster.js";
import { signIn } from "./session.js";

const PASSWORD = "the-password-of-alice";
const twice = (password) => ({ Password: password, "Password again": password });

export function access({ tab, test }) {
  test("users are created, changed and deleted, and none is replaced by mistake", async () => {
    await tab.section("Access");
    await tab.begin("Create user");
    await tab.fill({ Name: "admin", ...twice("a-first-password") });
    await tab.press("Save");
    await tab.sees("This user exists already");
    await tab.submit("Save", { Name: "alice" });
    await tab.begin("Set password", tab.rows("alice"));
    await tab.submit("Save", twice(PASSWORD));
    await tab.begin("Create user");
    await tab.submit("Save", { Name: MARKUP, ...twice(PASSWORD) });
    await tab.counts(tab.rows(), 3);
    await tab.inspect("users");
    await tab.begin("Delete", tab.rows(MARKUP));
    await tab.confirm("Delete user", MARKUP);
    await tab.counts(tab.rows(), 2);
  });

  test("ACLs are created and deleted", async () => {
    await tab.follow("ACLs");
    for (const acl of [
      { "Resource name": "orders" },
      { "Resource name": "ledger", Operation: "Describe" },
      {
        "Resource type": "Group",
        "Resource name": "bill",
        Matches: "Names with this prefix",
        Operation: "Describe",
      },
      { "Resource type": "Group", "Resource name": MARKUP, Permission: "Deny" },
    ]) {
      await tab.begin("Create ACL");
      if (acl.Matches) await tab.inspect("acl-create");
      await tab.submit("Create", { Principal: "alice", ...acl });
    }
    await tab.counts(tab.rows("User:alice"), 4);
    await tab.inspect("acls");
    await tab.begin("Delete", tab.rows(MARKUP));
    await tab.confirm("Delete ACL", "User:alice");
    await tab.counts(tab.rows(), 3);
  });

  test("access is explained", async () => {
    await tab.begin("Check access");
    await tab.fill({ User: "alice", "Resource name": "ledger" });
    await tab.press("Check");
    await tab.sees("Denied");
    await tab.fill({ Operation: "Describe" });
    await tab.press("Check");
    await tab.sees("Allowed");
    await tab.page.keyboard.press("Escape");
  });

  test("a verdict says if it depends on the host, and goes with its question", async () => {
    await tab.begin("Create ACL");
    await tab.submit("Create", {
      Principal: "alice",
      "Resource name": "vault",
      Host: "10.1.0.0/16",
    });
    await tab.begin("Check access");
    await tab.fill({ User: "alice", "Resource name": "vault" });
    await tab.press("Check");
    await tab.sees("It depends on the host");
    await tab.sees("from 10.1.0.0/16");
    for (const [Host, verdict] of [
      ["10.1.2.3", "Allowed"],
      ["10.2.0.0", "Denied"],
    ]) {
      await tab.fill({ Host });
      await tab.counts(tab.front.locator(".notice"), 0);
      await tab.press("Check");
      await tab.sees(verdict);
    }
    await tab.page.keyboard.press("Escape");
    await tab.fill({ "Filter ACLs": "10.1." });
    await tab.counts(tab.rows(), 1);
    await tab.begin("Delete", tab.rows("vault"));
    await tab.confirm("Delete ACL", "User:alice");
  });

  test("a quota is set, changed and deleted", async () => {
    await tab.follow("Quotas");
    await tab.begin("Set quota");
    await tab.fill({
      "Applies to": "A client id of a user",
      User: "alice",
      "Produce (bytes/s)": "1048576",
    });
    await tab.inspect("quota-set");
    await tab.submit("Save");
    await tab.begin("Change", tab.rows("1 MiB/s"));
    await tab.submit("Save", { "Produce (bytes/s)": "", "Consume (bytes/s)": "2097152" });
    await tab.sees("2 MiB/s");
    await tab.counts(tab.rows("1 MiB/s"), 0);
    await tab.inspect("quotas");
    await tab.begin("Delete");
    await tab.confirm("Delete quota", await tab.front.locator("pre").innerText());
    await tab.sees("No quotas");
  });
}

export function restrictedUser({ tab, test }) {
  test("a restricted user's first page has only her topics and groups", async () => {
    await tab.press("Sign out");
    await signIn(tab, "alice", PASSWORD);
    await tab.sees("You need the permission DescribeConfigs on the cluster.");
    await tab.section("Overview");
    for (const name of ["billing", "orders"]) await tab.sees(name);
    const names = await tab.page.locator(".ranking a").allInnerTexts();
    assert.deepEqual(names.sort(), ["billing", "ledger", "orders"]);
    await tab.inspect("overview-restricted");
  });

  test("she reads her topic, and learns why she cannot do more", async () => {
    await tab.follow("orders");
    await tab.follow("Records");
    await tab.sees("EUR");
    await tab.follow("Settings");
    await tab.sees("You may not see the settings");
    for (const name of ["Write a record", "Add partitions", "Delete"])
      assert(await tab.role("button", name).isDisabled(), name);
    await tab.role("button", "Delete").press("Enter");
    await tab.sees("You need the permission Delete on this topic.");
    await tab.inspect("topic-restricted");
    await tab.open("/console/topics/ledger/records");
    await tab.sees("You may not read the records");
    await tab.open("/console/topics/payments");
    await tab.sees("You may not see this topic");
    await tab.open("/console/groups/billing");
    assert(await tab.role("button", "Reset offsets").isDisabled());
  });
}
