// The console behind nginx, under a path and with TLS, and the read-only console of another node.
import assert from "node:assert/strict";
import { after, before, it } from "node:test";
import { ADMIN_PASSWORD, Cluster } from "../harness/cluster.js";
import { startNginx } from "../harness/nginx.js";
import { Tab } from "../harness/tab.js";
import { eventually } from "../harness/wait.js";
import { signIn } from "./session.js";

export function behindNginx() {
  const [cluster, tab, faults] = [new Cluster(true), new Tab(), new Set()];
  let url, base, direct;
  const read = (path) => tab.page.evaluate(async (at) => (await fetch(at)).text(), base + path);
  const test = (name, body) =>
    it(name, async () => {
      await body().catch(async (error) => {
        console.log([await tab.describe(), cluster.lastLogLines()].join("\n"));
        throw error;
      });
      const links = await tab.page
        .locator("a[href]")
        .evaluateAll((all) => all.map((a) => a.pathname));
      const outside = links.filter((path) => !path.startsWith(url.pathname));
      assert.deepEqual([...faults, ...outside], []);
    });

  before(async () => {
    await cluster.prepare();
    url = startNginx(cluster);
    base = url.pathname.slice(0, -1);
    direct = `http://127.0.0.1:${cluster.adminPort(2)}`;
    cluster.flags = (id) => ["--console-url", url.href, "--console-read-only", `${id === 2}`];
    await tab.launch(url.origin, direct, faults);
    tab.page.on("response", (response) => {
      const { origin, pathname } = new URL(response.url());
      if (origin === url.origin && !pathname.startsWith(base))
        faults.add(`request for ${pathname}`);
    });
  });
  after(async () => {
    await tab.browser?.close();
    await cluster.stop();
  });

  test("a waiting node shows whom it misses", async () => {
    await cluster.start(1);
    await tab.open(base);
    await tab.isAt(`${base}/`);
    await tab.sees(`127.0.0.1:${cluster.kafkaPort(2) + 1}`);
    await eventually(async () =>
      assert(await tab.page.locator(".brand img").evaluate((image) => image.naturalWidth > 0)),
    );
  });

  test("a deep link survives the sign-in, whose cookie stays under the path", async () => {
    await cluster.start(2, 3);
    await cluster.ready();
    await tab.open(`${base}/console/topics?filter=cl`);
    await signIn(tab, "admin", ADMIN_PASSWORD);
    await tab.role("button", "Sign out").waitFor();
    await tab.isAt(`${base}/console/topics?filter=cl`);
    const [{ path, secure }] = await tab.page.context().cookies();
    assert.deepEqual([path, secure], [`${base}/api/v1`, true]);
  });

  test("changes, links and a reload stay under the path", async () => {
    await tab.begin("Create topic");
    await tab.submit("Create", { Name: "clicks" });
    await tab.section("Topics");
    await tab.follow("clicks");
    await tab.isAt(`${base}/console/topics/clicks`);
    await tab.page.reload();
    await tab.role("button", "Add partitions").waitFor();
    await tab.section("Cluster");
    await tab.isAt(`${base}/`);
    await tab.role("link", "All topics").waitFor();
  });

  test("scripts get the API, with names that have a slash", async () => {
    assert((await read("/api/v1/openapi.yaml")).includes(`{url: ${base}/api/v1}`));
    assert.doesNotMatch(await read("/api/v1/groups/a%2Fb"), /UNKNOWN_PATH|<html/);
    assert.match(await read("/api/v1/topics/clicks"), /"name":"clicks"/);
    await tab.press("Sign out");
    await tab.role("button", "Sign in").waitFor();
    assert.deepEqual(await tab.page.context().cookies(), []);
  });

  test("a read-only node, opened without the proxy, offers no change", async () => {
    await tab.page.goto(`${direct}/console/topics`);
    await signIn(tab, "admin", ADMIN_PASSWORD);
    await tab.counts(tab.rows("clicks"), 1);
    await tab.sees("Read-only");
    const create = tab.role("button", "Create topic");
    assert(await create.isDisabled());
    assert.equal(await create.getAttribute("title"), "This console is read-only.");
    await tab.inspect("read-only");
  });
}
