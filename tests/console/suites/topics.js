// The list of topics, and a topic from its creation to its deletion.
import assert from "node:assert/strict";

export function topics({ tab, test, get }) {
  test("the order and the filter of a list are in its address", async () => {
    await tab.open("/console/topics");
    await tab.press("Partitions");
    await tab.sees("orders", tab.rows().first());
    await tab.field("Show internal topics").check();
    await tab.sees("__consumer_offsets");
    await tab.inspect("topics");
    await tab.fill({ "Filter topics": "PAY" });
    await tab.isAt("/console/topics?sort=partitions&internal=true&filter=PAY");
    await tab.page.reload();
    await tab.counts(tab.rows(), 1);
    assert.equal(await tab.field("Filter topics").inputValue(), "PAY");
    await tab.page.goBack();
    await tab.counts(tab.rows(), 5);
    await tab.follow("orders");
    await tab.counts(tab.rows(/Node \d/), 6);
    await tab.inspect("topic");
    await tab.follow("Groups");
    await tab.sees("billing");
  });

  test("a topic is created, after the server has refused a wrong name", async () => {
    await tab.section("Topics");
    await tab.begin("Create topic");
    await tab.fill({
      Name: "<img src=x>",
      Partitions: "2",
      Replicas: "1",
      Settings: "retention.ms=86400000",
    });
    await tab.press("Create");
    await tab.role("alert").waitFor();
    await tab.inspect("topic-create");
    await tab.submit("Create", { Name: "returns" });
    await tab.isAt("/console/topics/returns");
    await tab.counts(tab.rows(/Node \d/), 2);
  });

  test("a setting is changed, and returned to its default", async () => {
    await tab.follow("Settings");
    await tab.sees("86400000", tab.rows().first());
    await tab.inspect("topic-settings");
    const retention = tab.rows(/^retention\.ms/);
    await tab.begin("Change", retention);
    await tab.submit("Save", { Value: "3h" });
    await tab.sees("3 h", retention);
    await tab.begin("Change", retention);
    await tab.field("Use").selectOption("default");
    await tab.submit("Save");
    await tab.counts(tab.rows("This topic"), 0);
  });

  test("a setting that deletes records needs the name of the topic", async () => {
    const url = `${tab.origin}/api/v1/topics/returns/records`;
    const body = JSON.stringify({ records: [{ value: "old", timestamp_ms: Date.now() - 60_000 }] });
    const headers = { "Content-Type": "application/json" };
    assert.equal((await fetch(url, { method: "POST", headers, body })).status, 200);
    await tab.begin("Change", tab.rows(/^retention\.ms/));
    await tab.fill({ Value: "7" });
    await tab.press("Save");
    await tab.sees("deletes about 1 record of returns");
    await tab.fill({ Value: "7d" });
    await tab.counts(tab.role("alert"), 0);
    await tab.fill({ Value: "7" });
    await tab.sees("deletes about 1 record of returns");
    assert(await tab.role("button", "Save and delete records").isDisabled());
    await tab.submit("Save and delete records", {
      "Type the name of the topic to confirm": "returns",
    });
    await tab.counts(tab.rows("This topic"), 1);
  });

  test("partitions are added, and come in pages", async () => {
    await tab.follow("Partitions");
    await tab.begin("Add partitions");
    await tab.submit("Add", { "New total": "52" });
    await tab.sees("1–50 of 52");
    await tab.press("Next");
    await tab.isAt("/console/topics/returns/partitions?page=2");
    await tab.counts(tab.rows(), 2);
  });

  test("a topic is deleted, and its address says that it is gone", async () => {
    await tab.begin("Delete");
    await tab.inspect("topic-delete");
    await tab.confirm("Delete topic", "returns");
    await tab.isAt("/console/topics");
    await get("/topics?filter=returns", ({ total }) => total === 0);
    await tab.page.goBack();
    await tab.sees("Not found");
  });
}
