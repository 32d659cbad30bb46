// Reading, searching, following and writing records. `invoices` has 120 records, one a second.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { MARKUP } from "../harness/cluster.js";

export function records({ tab, test, get }) {
  const beginsWith = (offset) => tab.sees(new RegExp(`^invoice-${offset}$`), tab.rows().first());
  async function show(values, button = "Show") {
    await tab.fill(values);
    await tab.press(button);
  }
  async function write(values) {
    await tab.begin("Write a record");
    await tab.submit("Write", values);
  }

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
  });

  test("a search finds its matches, and its address repeats it", async () => {
    await show({ "Search for": "OVERDUE" }, "Search");
    await tab.sees("3 matches in 120 records");
    await tab.page.reload();
    await tab.counts(tab.rows("overdue"), 3);
    await show({ "Search in": "Key" }, "Search");
    await tab.sees("0 matches in 120 records");
  });

  test("a live tail shows new records, and misses none while it is stopped", async () => {
    await get("/topics/ledger/records", ({ cursor }) => cursor === "0:0");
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
