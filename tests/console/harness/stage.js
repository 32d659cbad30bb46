// Gives a suite its cluster and its browser tab. Each test also fails on a violation of the contract
// or of the content security policy, an error in a script, or a request to another server.
import assert from "node:assert/strict";
import { after, before, it } from "node:test";
import { Cluster } from "./cluster.js";
import { startProxy } from "./proxy.js";
import { Tab } from "./tab.js";
import { eventually } from "./wait.js";

export function stage({ isSecured }) {
  const faults = new Set();
  const cluster = new Cluster(isSecured);
  const tab = new Tab();
  let proxy, adminProxy;
  let isBroken = false;

  before(async () => {
    await cluster.prepare();
    adminProxy = await startProxy(cluster.adminPort(1), faults);
    proxy = await startProxy(cluster.httpPort(1), faults);
    await tab.launch(proxy.origin, adminProxy.origin, faults);
  });
  after(async () => {
    await tab.browser?.close();
    for (const each of [proxy, adminProxy]) each?.stop();
    await cluster.stop();
  });

  function test(name, body) {
    it(name, async (context) => {
      if (isBroken) return context.skip("it builds on a test that has failed");
      try {
        await body();
      } catch (error) {
        isBroken = true;
        console.log([...faults, await tab.describe(), cluster.lastLogLines()].join("\n"));
        throw error;
      }
      const found = [...faults];
      faults.clear();
      assert.deepEqual(found, []);
    });
  }

  /** Asks the API of an open cluster until it answers, and until `holds` accepts the answer. */
  function get(path, holds = () => true) {
    return eventually(async () => {
      const response = await fetch(`${proxy.origin}/api/v1${path}`);
      const answer = await response.json();
      assert(response.ok && holds(answer), `${path}: ${JSON.stringify(answer)}`);
      return answer;
    });
  }

  return { cluster, tab, test, get };
}
