// Consumer groups of both protocols, and transactions.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { MARKUP } from "../harness/cluster.js";

export function groups({ cluster, tab, test, get }) {
  const live = [
    { name: "billing", protocol: "classic", client: MARKUP },
    { name: "fraud-check", protocol: "consumer", client: "fraud-2" },
  ];
  const settles = (name, size) =>
    get(`/groups/${name}`, ({ state, members }) => state === "Stable" && members === size);

  test("groups of both protocols show their members", async () => {
    await cluster.clients("second_members_join");
    await tab.open("/console/groups");
    await tab.press("Lag in time");
    await tab.sees("warehouse-export", tab.rows().first());
    await tab.sees(MARKUP);
    await tab.inspect("groups");
    for (const { name, protocol, client } of live) {
      await settles(name, 2);
      await tab.section("Groups");
      await tab.sees(protocol, tab.rows(name));
      await tab.follow(name);
      await tab.follow("Members");
      await tab.counts(tab.rows(client), 1);
    }
    await tab.inspect("group-members");
  });

  test("they say who has caused a rebalance, and how", async () => {
    await cluster.clients("second_members_leave");
    for (const { name, protocol, client } of live) {
      const departure = ({ rebalances }) =>
        rebalances.flatMap(({ causes }) => causes).find(({ kind }) => kind === "left");
      const { text } = departure(await get(`/groups/${name}`, departure));
      await tab.section("Groups");
      await tab.follow(name);
      await tab.sees(
        client,
        tab.role("region", "Why it rebalanced").locator("li", { hasText: text }),
      );
      await tab.counts(tab.page.locator("canvas"), 2);
      await tab.inspect(`group-${protocol}`);
    }
  });

  test("a group with members is neither reset nor deleted", async () => {
    assert(await tab.role("button", "Delete").isDisabled());
    await tab.begin("Reset offsets");
    await tab.fill({ Topic: "payments" });
    await tab.press("Preview");
    await tab.front.locator(".notice.warning").waitFor();
    assert(await tab.role("button", "Apply these offsets").isDisabled());
    await tab.press("Cancel");
  });

  test("a reset applies the offsets of its preview, although the topic has grown", async () => {
    await tab.section("Groups");
    await tab.follow("warehouse-export");
    await tab.follow("Offsets");
    await tab.begin("Reset offsets");
    await tab.press("Preview");
    await tab.sees("read up to 20 records again");
    await tab.fill({ "Reset to": "The end", Topic: "orders" });
    await tab.counts(tab.rows(), 0);
    assert(await tab.role("button", "Apply these offsets").isDisabled());
    await tab.press("Preview");
    await tab.counts(tab.rows(), 6);
    const shown = (await tab.rows().locator("strong").allInnerTexts()).map(Number);
    await tab.inspect("group-reset");
    await get("/topics/orders/partitions", ({ items }) =>
      items.some((row) => row.end_offset > shown[row.partition]),
    );
    await tab.submit("Apply these offsets");
    const { items } = await get("/groups/warehouse-export/offsets", ({ total }) => total === 7);
    for (const { topic, partition, offset } of items)
      assert.equal(offset, topic === "orders" ? shown[partition] : 20);
    await tab.inspect("group-offsets");
    await tab.follow("Records from offset 20", tab.rows("invoices"));
    await tab.sees("invoice-20", tab.rows().first());
  });

  test("groups whose names are markup or dots have an address, and are deleted", async () => {
    await tab.section("Groups");
    for (const shown of [`${MARKUP}<U+202E>`, ".."]) {
      await tab.rows(shown).locator("a").click();
      await tab.sees(shown, tab.page.locator("h1"));
      await tab.page.reload();
      await tab.begin("Delete");
      await tab.confirm("Delete group", shown);
    }
    await tab.counts(tab.rows(), 4);
  });
}

export function queues({ cluster, tab, test, get }) {
  test("a share group with a delay shows its waiting records", async () => {
    const server = process.env.CONSOLE_SERVER;
    const words = (line) => [...line.split(" "), "-b", cluster.address(1)];
    const run = (line, input) => execFileSync(server, words(line), { input, stdio: "pipe" });
    run("topic create reminders --partitions 1");
    run("produce reminders", "one\ntwo\n");
    run("group config later share.auto.offset.reset=earliest share.delivery.delay.ms=600000");
    cluster.spawn("worker", [server, ...words("consume reminders --share-group later")]);
    await get("/groups/later/offsets", ({ items }) => items[0]?.waiting_records === 2);
    await tab.section("Groups");
    await tab.follow("later");
    await tab.follow("Offsets");
    await tab.sees("Blocking offset");
    await tab.inspect("group-waits");
    await cluster.kill("worker");
  });
}

export function transactions({ cluster, tab, test }) {
  test("an open transaction is listed, and aborted", async () => {
    await cluster.clients("open_transaction");
    await tab.open("/console/topics/ledger/records?from=oldest&isolation=read_uncommitted");
    await tab.sees("not committed", tab.rows());
    await tab.section("Transactions");
    await tab.fill({ "Filter transactions": "payments" });
    await tab.sees("No transactions match the filter");
    await tab.fill({ "Filter transactions": "LEDG" });
    await tab.sees("ledger", tab.rows(MARKUP));
    await tab.section("Transactions");
    await tab.inspect("transactions");
    await tab.begin("Abort");
    await tab.confirm("Abort transaction", MARKUP);
    await tab.sees("No open transactions");
  });
}
