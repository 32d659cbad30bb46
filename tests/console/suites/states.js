// States that a small cluster does not reach, or not for long enough. Only these tests replace
// answers of the server.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../harness/wait.js";

const GIB = 2 ** 30;

export function rareStates({ tab, test, get }) {
  /** Runs `body` while each path of `answers` is answered by its function of the query. */
  async function pretending(answers, body) {
    await tab.page.goto("about:blank");
    for (const [path, answer] of Object.entries(answers)) {
      await tab.page.route(
        (url) => url.pathname === `/api/v1${path}`,
        (route) => route.fulfill({ json: answer(new URL(route.request().url()).searchParams) }),
      );
    }
    await body();
    await tab.page.unrouteAll({ behavior: "ignoreErrors" });
  }

  test("a lagging node comes first, and moves and a restore show their progress", async () => {
    const cluster = await get("/cluster", ({ backup }) => backup !== null);
    for (const node of cluster.nodes) node.state = "up";
    Object.assign(cluster.nodes[2], {
      state: "lagging",
      replicas_behind: 4,
      records_behind: 18_250,
    });
    const work = { bytes: 4 * GIB, bytes_left: GIB };
    cluster.moves = {
      ...work,
      partitions: 1,
      items: [
        {
          ...work,
          topic: "orders",
          partition: 2,
          kind: "refill",
          from: [1],
          to: [3],
          waits_for: null,
        },
      ],
    };
    cluster.backup.restore = {
      topic: "ledger",
      partitions: 8,
      filled_partitions: 3,
      bytes: 2 * GIB,
      filled_bytes: GIB,
    };
    cluster.notes = ["A `note` has no code."];
    await pretending({ "/cluster": () => cluster }, async () => {
      await tab.open("/");
      await tab.sees("18,250 offsets", tab.rows().first());
      await tab.sees("1 GiB left", tab.rows("Refill"));
      await tab.sees("3 of 8 partitions");
      await tab.sees(cluster.notes[0]);
      await tab.inspect("cluster-moves");
    });
  });

  test("figures that are unknown or incomplete do not look like zero", async () => {
    const cluster = await get("/cluster");
    const move = { topic: "orders", partition: 2, kind: "move", from: [1], to: [3] };
    const work = { bytes: 0, bytes_left: 0 };
    cluster.moves = {
      ...work,
      partitions: 1,
      items: [{ ...move, ...work, waits_for: "a leader" }],
    };
    const groups = await get("/groups?sort=lag_seconds");
    const [partial, silent] = groups.items;
    Object.assign(partial, { lag_records: 1234, lag_is_partial: true });
    Object.assign(silent, { members: 1, has_offsets: false, lag_records: null, lag_seconds: null });
    await pretending({ "/cluster": () => cluster, "/groups": () => groups }, async () => {
      await tab.open("/");
      await tab.sees("≥ 1,234 records");
      await tab.sees("a leader");
      assert.doesNotMatch(await tab.role("region", "Moves and refills").innerText(), /0 B/);
      await tab.section("Groups");
      await tab.sees("No commits", tab.rows(silent.id));
      await tab.inspect("groups-incomplete");
      Object.assign(groups, { items: [], total: 0, notes: ["Node 2 cannot be reached."] });
      await tab.sees("The groups cannot be listed now");
    });
  });

  test("the newest records are read again if a partition was missing", async () => {
    const queries = [];
    const newest = (query) => ({
      records: [],
      cursor: queries.push(query) === 1 ? "0:5,1:-1" : "0:5,1:7",
      remaining: 0,
      scanned_records: 0,
      scanned_bytes: 0,
      notes: [],
    });
    await pretending({ "/topics/orders/records": newest }, async () => {
      await tab.open("/console/topics/orders/records");
      for (const count of [2, 3]) {
        await tab.press("Load newer");
        await eventually(() => assert.equal(queries.length, count));
      }
      assert.deepEqual(
        queries.map((query) => query.get("cursor")),
        [null, null, "0:5,1:7"],
      );
    });
  });

  test("a hanging transaction shows its remedy, and a hidden tab does not poll", async () => {
    const items = [
      {
        transactional_id: null,
        started_ms: null,
        state: "Ongoing",
        producer_id: 7,
        coordinator: null,
        age_ms: 9e6,
        timeout_ms: null,
        hangs: true,
        remedy: "Run `a command`.",
        partitions: [],
      },
    ];
    let requests = 0;
    await pretending(
      { "/transactions": () => ({ items, total: ++requests, notes: [] }) },
      async () => {
        const hide = (value) =>
          tab.page.evaluate((value) => {
            Object.defineProperty(document, "hidden", { value, configurable: true });
            document.dispatchEvent(new Event("visibilitychange"));
          }, value);
        await tab.open("/console/topics");
        await hide(true);
        await tab.section("Transactions");
        await tab.sees("a command", tab.rows("Hangs").locator("code"));
        await sleep(3500);
        assert.equal(requests, 1);
        await hide(false);
        await eventually(() => assert(requests > 1));
      },
    );
  });

  test("a search in a huge topic takes a range of partitions, and pauses at its limit", async () => {
    const topic = { ...(await get("/topics/orders")), partitions: 2000 };
    const queries = [];
    const scan = (query) => ({
      records: [],
      cursor: `0:${queries.push(query)}`,
      remaining: 9000,
      scanned_records: 1000,
      scanned_bytes: GIB / 16,
      notes: [],
    });
    await pretending(
      { "/topics/orders": () => topic, "/topics/orders/records": scan },
      async () => {
        await tab.open("/console/topics/orders/records?search=absent");
        await tab.sees("Paused after 256 MiB");
        assert.equal(queries[0].get("partitions"), "0-499");
        await tab.inspect("records-search");
        await tab.press("Continue");
        await tab.sees("0 matches in 8,000 records");
        assert.equal(queries[4].get("cursor"), "0:4");
      },
    );
  });

  test("a live tail drops the rows of a topic that was created again", async () => {
    const record = (offset) => ({
      partition: 0,
      offset,
      timestamp_ms: 0,
      key: null,
      value: null,
      headers: [],
    });
    const pages = [
      { records: [0, 1, 2].map(record), cursor: "0:3,-1:-5" },
      { records: [0, 1].map(record), cursor: "0:2,-1:-6" },
    ];
    const page = () => ({
      ...(pages.shift() ?? { records: [], cursor: "0:2,-1:-6" }),
      remaining: 0,
      scanned_records: 0,
      scanned_bytes: 0,
      notes: [],
    });
    await pretending({ "/topics/orders/records": page }, async () => {
      await tab.open("/console/topics/orders/records?from=end");
      await tab.sees("5 records", tab.page.locator(".progress"));
      await tab.counts(tab.rows(), 2);
    });
  });

  test("a live tail keeps only its last rows", async () => {
    let offset = 0;
    const record = () => ({
      partition: 0,
      offset: offset++,
      timestamp_ms: 9e18,
      key: null,
      value: null,
      headers: [],
    });
    const flood = () => ({
      records: Array.from({ length: offset < 600 ? 300 : 0 }, record),
      cursor: `0:${offset}`,
      remaining: 0,
      scanned_records: 0,
      scanned_bytes: 0,
      notes: [],
    });
    await pretending({ "/topics/orders/records": flood }, async () => {
      await tab.open("/console/topics/orders/records?from=end");
      await tab.sees("600 records", tab.page.locator(".progress"));
      await tab.counts(tab.rows(), 500);
    });
  });
}
