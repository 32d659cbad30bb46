// Numbers and selections that would mislead if offsets were taken for records, or a part for the whole.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";

export function claims({ cluster, tab, test, get }) {
  const command = (line, input) =>
    execFileSync(process.env.CONSOLE_SERVER, [...line.split(" "), "-b", cluster.address(1)], {
      input,
      stdio: "pipe",
    });

  test("a time ago does not begin at the commit marker of an older record", async () => {
    command("topic create backfill --partitions 1");
    await cluster.clients("backdated_transactions");
    await get("/topics/backfill/partitions", ({ items }) => items[0].end_offset === 22);
    await tab.open("/console/topics/backfill/records");
    await tab.counts(tab.rows(), 11);
    await tab.fill({ From: "Some time ago", "How long ago": "1h" });
    await tab.press("Show");
    await tab.counts(tab.rows(), 1);
    await tab.sees("current", tab.rows());
    const [download] = await Promise.all([
      tab.page.waitForEvent("download"),
      tab.press("Export all"),
    ]);
    const lines = readFileSync(await download.path(), "utf8")
      .trim()
      .split("\n");
    assert.deepEqual(
      lines.map((line) => JSON.parse(line).offset),
      [20],
    );
  });

  test("a count of offsets is not given as an exact number of records", async () => {
    await tab.sees("Records, at most");
    await tab.follow("Settings");
    await tab.begin("Change", tab.rows(/^retention\.ms/));
    await tab.fill({ Value: "1" });
    await tab.press("Save");
    await tab.sees("deletes about 22 records");
    await tab.press("Cancel");
  });

  test("a partition without a commit shows in the lag, and is reset with the others", async () => {
    command("topic create uneven --partitions 3");
    command("produce uneven --partition 0", "read\n");
    command("produce uneven --partition 1", "unread\n".repeat(5000));
    command("group reset-offsets halfway --topic uneven:0 --to latest");
    await tab.open("/console/groups/halfway/offsets");
    await tab.sees("≥ 0");
    await tab.sees("without a committed offset hold up to 5,000 records");
    await tab.counts(tab.rows(), 2);
    await tab.sees("up to 5,000", tab.rows().first());
    await tab.inspect("group-uncommitted");
    await tab.open("/console/groups?filter=uneven");
    await tab.sees("≥ 0", tab.rows("halfway"));
    await tab.follow("halfway");
    await tab.begin("Reset offsets");
    await tab.fill({ "Reset to": "A shift from the current offset" });
    await tab.press("Preview");
    await tab.sees("no offset to shift in uneven-1 and 1 other partition");
    await tab.fill({ "Reset to": "The oldest record" });
    await tab.press("Preview");
    await tab.counts(tab.rows(), 3);
    await tab.submit("Apply these offsets");
    await get("/groups/halfway", (group) => group.lag_records === 5001 && !group.lag_is_partial);
  });

  test("an exact key finds no longer key, no other case, and no value", async () => {
    command("topic create keyed --partitions 2");
    command(
      "produce keyed --key-separator =",
      "o-42=first\no-420=a\nO-42=b\nx=o-42\no-42=second\n",
    );
    await tab.open("/console/topics/keyed/records?search=o-42");
    await tab.counts(tab.rows(), 5);
    await tab.fill({ "Search in": "Exact key" });
    await tab.press("Search");
    await tab.sees("2 matches in 5 records");
    await tab.counts(tab.rows(/first|second/), 2);
    await tab.fill({ "Search for": "6f 2D 34 32 30", "Search in": "Exact key, in hex" });
    await tab.press("Search");
    await tab.sees("1 match in 5 records");
    await tab.counts(tab.rows("o-420"), 1);
  });

  test("a librdkafka producer shows what it reports", async () => {
    command("client-metrics set reporter --interval 500ms --match client_id=reporter");
    await cluster.clients("reporting_producer");
    await get("/cluster/client-metrics", ({ clients }) => clients[0]?.request_latency_max_ms > 0);
    await tab.open("/");
    const card = tab.role("region", "What clients report");
    await tab.sees("Slowest request", card);
    assert.match(await card.locator("tbody tr").innerText(), /^reporter[^–]+ m?s[^–]+$/);
    await tab.inspect("client-reports");
    command("client-metrics delete reporter");
  });
}
