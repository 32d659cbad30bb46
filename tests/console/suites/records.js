// Reading, searching, following and writing records. `invoices` has 120 records, one a second.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { MARKUP } from "../harness/cluster.js";

export function records({ cluster, tab, test, get }) {
  const beginsWith = (offset) => tab.sees(new RegExp(`^invoice-${offset}$`), tab.rows().first());
  async function show(values, button = "Show") {
    await tab.fill(values);
    await tab.press(button);
  }
  async function write(values) {
    await tab.begin("Write a record");
    await tab.submit("Write", values);
  }

  const command = (line, input) =>
    execFileSync(process.env.CONSOLE_SERVER, [...line.split(" "), "-b", cluster.address(1)], {
      input,
      stdio: "pipe",
      maxBuffer: 2 ** 26,
    }).toString();
  async function exported(button) {
    const [download] = await Promise.all([tab.page.waitForEvent("download"), tab.press(button)]);
    return readFileSync(await download.path(), "utf8");
  }
  const keysOf = (file) => file.match(/.+/g).map((line) => JSON.parse(line).key.data);

  test("records are read from the newest, an offset, a time, a group and the oldest", async () => {
    await get("/topics/invoices/records", (answer) => answer.records.length === 50);
    await tab.open("/console/topics/invoices/records");
    await beginsWith(119);
    await show({ From: "An offset", Offset: "110" });
    await beginsWith(110);
    await tab.inspect("records");
    const time = await tab.rows("invoice-115").locator("a").innerText();
    await show({
      From: "A time",
      "Local time": time.slice(0, 19).replace(" ", "T").replace(/:00$/, ""),
    });
    await beginsWith(115);
    await show({ From: "A group's offsets", Group: "warehouse-export" });
    await beginsWith(20);
    await show({ From: "Oldest" });
    await beginsWith(0);
    await tab.press("Continue");
    await tab.counts(tab.rows(), 100);
    await show({ From: "Some time ago", "How long ago": "yesteryear" });
    await tab.sees("is not a point in time");
    await show({ "How long ago": "7d" });
    await beginsWith(0);
  });

  test("older records are loaded from the newest and from an offset", async () => {
    await show({ From: "An offset", Offset: "110" });
    await beginsWith(110);
    await tab.press("Load older");
    await beginsWith(60);
    await show({ From: "Newest" });
    for (const rows of [50, 100]) {
      await tab.counts(tab.rows(), rows);
      await tab.press("Load older");
    }
    await tab.counts(tab.rows(), 120);
    await tab.sees(/^invoice-0$/, tab.rows().last());
    await tab.counts(tab.role("button", "Load older"), 0);
  });

  test("a search finds its matches, and its address repeats it", async () => {
    await show({ "Search for": "OVERDUE" }, "Search");
    await tab.sees("3 matches in 120 records");
    await tab.page.reload();
    await tab.counts(tab.rows("overdue"), 3);
    await show({ "Search in": "Key" }, "Search");
    await tab.sees("0 matches in 120 records");
  });

  test("a tail skips a flood, which can be paged, searched and exported", async () => {
    for (const topic of ["flood", "flood-copy"]) command(`topic create ${topic} -p 1`);
    await get("/topics/flood/records", ({ cursor }) => cursor.startsWith("0:0,"));
    await tab.open("/console/topics/flood/records?from=end");
    await tab.sees(/^Live$/);
    await tab.press("Stop");
    const keys = Array.from({ length: 2500 }, (_, number) => `k${number}`);
    const line = (key, number) => {
      const headers = { customer: number % 1000 ? "Miller" : "Özdemir" };
      return JSON.stringify({ key, value: `${key} ${"long ".repeat(60)}`, headers });
    };
    command("produce flood --input json", keys.map(line).join("\n"));
    await tab.press("Continue");
    await tab.sees("2,000 records · up to 500 skipped");
    await tab.sees("so some were skipped");

    await show({ From: "Newest" });
    for (let found = 50; found <= 550; found += 50) {
      await tab.sees(new RegExp(`^${found} records`));
      await tab.press(found < 550 ? "Load older" : "Load newer");
    }
    await tab.sees(/^600 records/);
    assert.deepEqual(keysOf(await exported("Export shown")), keys.slice(2000));

    const files = [await exported("Export all")];
    while (files.length < 3) files.push(await exported("Export next file"));
    await tab.sees("The export is complete");
    assert.deepEqual(
      files.map(keysOf),
      [0, 1000, 2000].map((at) => keys.slice(at, at + 1000)),
    );
    const url = `http://${cluster.address(1)}/api/v1/topics/flood-copy/records`;
    assert.equal((await fetch(url, { method: "POST", body: files[0] })).status, 200);
    command("produce flood-copy --input json", files[1] + files[2]);
    const all = (topic) => command(`consume ${topic} --from-beginning -e -f %o|%T|%k|%s|%h\\n`);
    assert.equal(all("flood-copy"), all("flood"));

    await show({ "Search for": "özdemir", "Search in": "Headers" }, "Search");
    await tab.sees("3 matches in 2,500 records");
    await tab.sees(/^k2000$/, tab.rows().first());
    for (const button of ["Export shown", "Export all matches"])
      assert.deepEqual(keysOf(await exported(button)), ["k0", "k1000", "k2000"]);
    await tab.inspect("records-export");
    for (const topic of ["flood", "flood-copy"]) command(`topic delete ${topic} --yes`);
  });

  test("a live tail shows new records, and misses none while it is stopped", async () => {
    await get("/topics/ledger/records", ({ cursor }) => cursor.startsWith("0:0,"));
    await tab.open("/console/topics/ledger/records");
    await tab.press("Live tail");
    await tab.sees(/^Live$/);
    await tab.begin("Write a record");
    await tab.fill({ Key: `${MARKUP}\u202e`, Value: MARKUP, Headers: `<b>=${MARKUP}` });
    await tab.inspect("record-write");
    await tab.submit("Write");
    await tab.sees(`${MARKUP}<U+202E>`);
    await tab.press("Stop");
    await write({ Key: "binary", Value: "ff 00 41", "Value as": "Hex" });
    await write({ Key: "gone", "Value as": "Null (tombstone)" });
    assert.equal(await tab.rows().count(), 1);
    await tab.press("Continue");
    await tab.sees("ff 00 41", tab.rows("binary"));
    await tab.sees("null", tab.rows("gone"));
    assert.equal(await tab.rows().count(), 3);
    await tab.inspect("records-tail");
  });

  test("a record is loaded whole, and indenting its JSON changes no token", async () => {
    const note = JSON.stringify(`${MARKUP} {a, b: [c]} ${"long ".repeat(60)}\\`);
    const value = `{"id":12345678901234567891,"1":[1.10,1e400,{}],"note":${note}}`;
    await write({ Key: "exact", Value: value, Headers: `<b>=${MARKUP}` });
    await tab.rows("exact").locator("a").click();
    const view = tab.role("group", "Value");
    const lines = [
      "{",
      '  "id": 12345678901234567891,',
      '  "1": [',
      "    1.10,",
      "    1e400,",
      "    {}",
      "  ],",
      `  "note": ${note}`,
      "}",
    ];
    assert.equal(await view.locator("pre").textContent(), lines.join("\n"));
    await tab.sees(MARKUP, tab.role("group", "Header <b>"));
    await tab.inspect("record");
    await tab.page.reload();
    await tab.press("Hex", view);
    await tab.sees("00000000 7b 22 69 64", view);
    await tab.press("Text", view);
    await tab.sees(value, view);
    const [download] = await Promise.all([
      tab.page.waitForEvent("download"),
      tab.press("Save", view),
    ]);
    assert.equal(readFileSync(await download.path(), "utf8"), value);
    await tab.press("Close");
    await tab.isAt("/console/topics/ledger/records?from=end");
  });
}
