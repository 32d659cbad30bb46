// The first page through the life of a cluster: waiting, empty, under load, and without a node.
import assert from "node:assert/strict";

export function startingCluster({ cluster, tab, test, get }) {
  test("a waiting node says who is missing, and then shows the page that was asked for", async () => {
    await cluster.start(1);
    const response = await tab.open("/console/topics");
    assert.match(response.headers()["content-security-policy"], /default-src 'none'/);
    await tab.sees("Node 1 is waiting");
    await tab.counts(tab.rows("Missing"), 2);
    await tab.inspect("waiting");
    await cluster.start(2, 3);
    await cluster.ready();
    await tab.sees("No topics");
  });

  test("empty lists say so, and fill by themselves", async () => {
    await tab.section("Groups");
    await tab.sees("No groups");
    await tab.section("Access");
    await tab.follow("ACLs");
    await tab.sees("ACLs are not enabled");
    await tab.section("Topics");
    await tab.sees("No topics");
    await tab.inspect("topics-empty");
    await cluster.clients("load");
    await cluster.clients("odd_groups");
    await tab.counts(tab.rows(), 5);
    // A leader that returned to its preferred replica later would interrupt another test.
    for (const topic of ["__consumer_offsets", "invoices", "ledger", "orders", "payments"]) {
      await get(`/topics/${topic}/partitions`, ({ items }) =>
        items.every(({ leader, replicas }) => leader === replicas[0]),
      );
    }
  });
}

export function firstPage({ tab, test }) {
  test("the first page shows the nodes, the largest topic and the slowest group", async () => {
    await tab.open("/");
    await tab.sees("3 of 3");
    await tab.counts(tab.rows(/Node \d.*Up.*free/), 3);
    const firstOf = (title) => tab.role("region", title).locator("li").first();
    await tab.sees("clickstream", firstOf("Largest topics"));
    await tab.sees("warehouse-export", firstOf("Slowest groups"));
    await tab.counts(tab.page.locator("canvas"), 3);
    await tab.sees("Consistent point");
    await tab.inspect("cluster");
  });
}

export function maintenance({ tab, test }) {
  test("one node at a time begins its maintenance, and is resumed", async () => {
    await tab.open("/");
    await tab.begin("Maintain", tab.rows("Node 2"));
    await tab.sees("The node may stop now");
    await tab.submit("Begin maintenance");
    await tab.sees("In maintenance");
    await tab.begin("Maintain", tab.rows("Node 3"));
    await tab.sees("node 2 has been allowed to stop");
    await tab.inspect("maintenance-refused");
    await tab.submit("Cancel");
    await tab.begin("Resume");
    await tab.submit("Resume");
    await tab.counts(tab.rows("In maintenance"), 0);
  });
}

export function lostNode({ cluster, tab, test }) {
  test("a killed node is shown with a remedy, and the other pages go on", async () => {
    await tab.open("/");
    await tab.sees("3 of 3");
    await cluster.kill("node3");
    await tab.sees("Down", tab.rows("Node 3"));
    await tab.sees(/node 3/i, tab.role("region", "Health"));
    await tab.role("list", "Problems").locator(".advice").first().waitFor();
    await tab.inspect("cluster-node-down");
    await tab.follow("orders");
    await tab.sees("3 is behind");
    await tab.follow("Records");
    await tab.press("Live tail");
    await tab.sees("Live", tab.page.locator(".progress"));
    await tab.sees("EUR");
    await tab.section("Groups");
    await tab.sees("billing");
  });

  test("the last data stays, marked as old, when the console's own node is lost", async () => {
    await tab.section("Topics");
    await tab.sees("ledger");
    await cluster.kill("node1");
    await tab.sees("This is old data");
    await tab.sees("ledger");
    await tab.inspect("topics-old");
    await tab.section("Transactions");
    await tab.sees("Could not load the transactions");
    await tab.inspect("failed");
  });
}
