// Times the console's pages in headless Chromium: console-browser.mjs ORIGIN ROUNDS. console.py starts it.
// Each load begins with an empty cache, and ends when the page shows its data. It prints the milliseconds by page, as JSON.
import { createRequire } from "node:module";

const { chromium } = createRequire(new URL("../tests/console/", import.meta.url))("playwright-core");
const [origin, rounds] = process.argv.slice(2);

/** The address of each page, and what it shows last. */
const PAGES = {
  cluster: ["/", ["tbody tr", "canvas", ".ranking a[href*=topics]", ".ranking a[href*=groups]"]],
  topics: ["/console/topics?sort=size", ["tbody tr"]],
  topic: ["/console/topics/topic-7/partitions", ["tbody tr"]],
  records: ["/console/topics/load/records", ["tbody tr"]],
  groups: ["/console/groups?sort=lag_seconds", ["tbody tr"]],
  group: ["/console/groups/group-7/offsets", ["tbody tr"]],
  transactions: ["/console/transactions", [".card .state:not(.loading, [role=alert])"]],
};

/** Runs in the page. Its clock begins with the navigation. */
async function shown(/** @type {string[]} */ selectors) {
  while (!selectors.every((it) => document.querySelector(it))) {
    if (performance.now() > 30_000) throw new Error(`${location.href}: ${document.body.innerText}`);
    await new Promise(requestAnimationFrame);
  }
  await new Promise(requestAnimationFrame);
  return performance.now();
}

const browser = await chromium.launch({
  executablePath: process.env.CONSOLE_CHROMIUM,
  args: ["--disable-gpu", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
/** @type {Record<string, number[]>} */
const times = {};
for (let round = 0; round < Number(rounds); round++) {
  for (const [name, [path, selectors]] of Object.entries(PAGES)) {
    const page = await browser.newPage();
    await page.goto(origin + path);
    (times[name] ??= []).push(await page.evaluate(shown, selectors));
    await page.close();
  }
}
await browser.close();
console.log(JSON.stringify(times));
