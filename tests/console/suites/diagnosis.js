// The diagnosis of a client in trouble.
import { execFileSync } from "node:child_process";
import { MARKUP } from "../harness/cluster.js";

export function diagnosis({ cluster, tab, test }) {
  const card = (name) => tab.role("region", name);

  test("a group leads to its last fetch, its quota and the transaction that blocks it", async () => {
    const command = (words) =>
      execFileSync(process.env.CONSOLE_SERVER, [...words.split(" "), "-b", cluster.address(1)]);
    command("topic create troubled --partitions 1");
    command("quota create --client-id slow --consumer-byte-rate 100");
    await cluster.clients("troubled_consumer");
    await tab.open("/console/groups/troubled");
    await tab.follow("Diagnose");
    await tab.isAt("/console/diagnosis?group=troubled");
    await tab.sees("Blocks it", card("Open transactions"));
    await tab.sees("stalled", card("Open transactions"));
    await tab.inspect("diagnosis-blocked");
    await cluster.clients("commit_transaction");
    await tab.sees("consumer_byte_rate = 100", card("Quotas"));
    await tab.sees("Throttles it now", card("Quotas"));
    await tab.sees(/troubled: heartbeat .* ago/, card("Clients"));
    await tab.sees("None in the last", card("Denials"));
    await tab.inspect("diagnosis-throttled");
    await cluster.clients("end_trouble");
    command("quota delete --client-id slow --yes");
    command("topic delete troubled --yes");
  });

  test("an unknown client is not called healthy", async () => {
    await tab.fill({ Group: "", "Client id": `${MARKUP}?` });
    await tab.press("Diagnose");
    await tab.sees("No such client is known");
    await tab.sees("None found, but see the notes above", card("Denials"));
  });
}

/** The administrator is signed in. */
export function denials({ cluster, tab, test }) {
  test("a denied group is found, with the command that would allow it", async () => {
    const previous = tab.page.url();
    await cluster.clients("denied_consumer");
    await tab.open("/console/diagnosis");
    await tab.fill({ Group: MARKUP });
    await tab.press("Diagnose");
    await tab.sees("No ACL allows it", tab.role("region", "Denials"));
    await tab.sees("chronik-server acl create --principal User:outsider --operation Describe");
    await tab.inspect("diagnosis-denied");
    await tab.page.goto(previous);
  });
}
