// The schema registry's subjects, and decoded records. Node 1 of the open cluster has the registry.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { MARKUP } from "../harness/cluster.js";

const SUBJECT = `${MARKUP}-value`;
const record = (name, fields) => JSON.stringify({ type: "record", name, doc: MARKUP, fields });
const FIELDS = [
  { name: "id", type: "long" },
  { name: "note", type: "string" },
];

export function schemas({ cluster, tab, test, get }) {
  const command = (words, input) =>
    execFileSync(process.env.CONSOLE_SERVER, [...words, "-b", cluster.address(1)], {
      env: { CHRONIK_SCHEMA_REGISTRY: `127.0.0.1:${cluster.sparePort}` },
      input,
      stdio: "pipe",
    });
  const create = (subject, text, ...flags) =>
    command(["schema", "create", subject, "-", "--type", "avro", ...flags], text);

  test("a subject shows its text, its references and the changes between versions", async () => {
    await tab.open("/");
    await tab.section("Schemas");
    await tab.sees("No subjects");
    create("money", record("Money", [{ name: "cents", type: "long" }]));
    create(SUBJECT, record("Sale", [...FIELDS, { name: "shop", type: "int", default: 0 }]));
    const price = { name: "price", type: ["null", "Money"], default: null };
    create(SUBJECT, record("Sale", [...FIELDS, price]), "--reference", "Money=money");
    await tab.page.reload();
    await tab.counts(tab.rows("Avro"), 2);
    await tab.inspect("subjects");
    await tab.fill({ "Filter subjects": "IMG" });
    await tab.counts(tab.rows(), 1);
    await tab.follow(SUBJECT);
    await tab.sees("BACKWARD");
    await tab.sees('"name": "price"');
    await tab.fill({ "Compare with": "1" });
    await tab.sees("From version 1 to 2: 6 lines added, 3 lines removed. The references differ.");
    await tab.sees('"name": "shop"', tab.page.locator("del"));
    await tab.inspect("subject");
    const unchanged = tab.page.getByText('"name": "Sale"');
    await tab.counts(unchanged, 0);
    await tab.press("Show 11 unchanged lines");
    await tab.counts(unchanged, 1);
    await tab.follow("money");
    await tab.sees('"name": "cents"');
  });

  test("records with a schema are shown and searched as JSON, and exported as bytes", async () => {
    command(["topic", "create", "sales"]);
    const sale = `{"id":9007199254740993,"note":${JSON.stringify(MARKUP)}}`;
    command(["produce", "sales", "--schema", SUBJECT], sale);
    command(["produce", "sales", "--raw"], "\0\0\0\0\x63unknown");
    await get("/topics/sales/records", (answer) => answer.records.length === 2);
    await tab.open("/console/topics/sales/records");
    await tab.counts(tab.rows('{"id":9007199254740993'), 1);
    await tab.inspect("records-decoded");
    await tab.rows("not decoded").locator("a").click();
    await tab.sees("Schema 99 cannot decode these bytes. Schema not found.");
    await tab.open("/console/topics/sales/records?search=740993");
    await tab.counts(tab.rows(), 1);
    const [download] = await Promise.all([
      tab.page.waitForEvent("download"),
      tab.press("Export shown"),
    ]);
    assert.doesNotMatch(readFileSync(await download.path(), "utf8"), /decoded/);
    await tab.rows().locator("a").click();
    await tab.sees('"id": 9007199254740993');
    await tab.inspect("record-decoded");
  });

  test("a topic that validates shows who violates its schemas", async () => {
    await tab.open("/console/topics/sales/violations");
    await tab.sees("This topic does not validate its records");
    const rules = ["confluent.value.schema.validation=true", "schema.validation.mode=count"];
    command(["topic", "create", "trial", ...rules.flatMap((rule) => ["--config", rule])]);
    command(["produce", "trial"], "one\ntwo\n");
    await get("/topics/trial/violations", (answer) => answer.clients.length === 1);
    await tab.open("/console/topics/trial/violations");
    await tab.sees("counted and stored");
    await tab.counts(tab.rows("there is no schema id"), 1);
    await tab.inspect("violations");
  });

  test("validation is switched on in the settings, and a written record gets the schema", async () => {
    create("sales-value", record("Sale", FIELDS));
    await tab.open("/console/topics/sales/settings?filter=protection");
    await tab.sees("false", tab.rows("delete.protection.enable"));
    await tab.follow("Violations");
    await tab.follow("Set confluent.value.schema.validation");
    const validation = tab.rows("confluent.value.schema.validation");
    await tab.begin("Change", validation);
    await tab.submit("Save", { Value: "true" });
    await tab.sees("instead of false", validation);
    await tab.follow("Records");
    await tab.begin("Write a record");
    await tab.fill({ Value: '{"id": "seven", "note": "by hand"}' });
    await tab.press("Write");
    await tab.sees("does not match version 1 of subject sales-value");
    await tab.inspect("record-write-schema");
    await tab.submit("Write", { Value: '{"id": 7, "note": "by hand"}' });
    await tab.counts(tab.rows('{"id":7,"note":"by hand"}'), 1);
    const { records } = await get("/topics/sales/records?search=hand");
    assert.equal(records[0].value.encoding, "base64");
  });
}

export function withoutRegistry({ tab, test }) {
  test("a node without the schema registry says how to switch it on", async () => {
    await tab.section("Schemas");
    await tab.sees("--schema-registry-port 8081");
  });
}
