// What every view must pass: axe-core in light and dark, no overflow on a phone, and no element
// made from a client's markup. It also takes the screenshots.
import axe from "axe-core";
import { join } from "node:path";

export const WIDE = { width: 1360, height: 900 };
const PHONE = { width: 360, height: 740 };
const folder = process.env.CONSOLE_SCREENSHOTS;

/** Returns the faults of the current view. */
export async function inspect(page, name) {
  const faults = [];
  if (await page.locator("main img").count()) faults.push("markup has become an element");
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe.source);

  if (folder) await show(page, name, PHONE, "light");
  if (folder) await show(page, name, WIDE, "dark");
  await show(page, name, PHONE, "dark");
  faults.push(...(await page.evaluate(overflows)));
  faults.push(...(await page.evaluate(violations, { runOnly: ["color-contrast"] })));
  await show(page, name, WIDE, "light");
  faults.push(...(await page.evaluate(violations, {})));
  return faults;
}

async function show(page, name, viewport, colorScheme) {
  await page.setViewportSize(viewport);
  await page.emulateMedia({ colorScheme });
  await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
  await page.evaluate(async (width) => {
    do await new Promise(requestAnimationFrame);
    while (innerWidth !== width);
  }, viewport.width);
  if (!folder) return;
  const path = join(folder, `${name}-${viewport === WIDE ? "wide" : "narrow"}-${colorScheme}.png`);
  await page.screenshot({
    path,
    fullPage: (await page.locator("dialog").count()) === 0,
    caret: "initial",
  });
}

function overflows() {
  return [...document.querySelectorAll("html, dialog, .card, .table")]
    .filter((element) => element.scrollWidth > element.clientWidth + 1)
    .map((element) => `${element.localName}.${element.className} overflows on a phone`);
}

/** Polling may change the page under axe, so a violation counts only if three runs find one. */
async function violations(options) {
  // Further rows repeat the first ones, and take most of the time.
  const scope = { exclude: ["tbody tr:nth-child(n + 6)"] };
  let found;
  for (let run = 0; run < 3 && found?.length !== 0; run++) {
    found = (
      await window.axe.run(scope, { ...options, preload: false, resultTypes: ["violations"] })
    ).violations;
  }
  return found.map(({ id, nodes: [node] }) => `${id}: ${node.html} ${node.failureSummary}`);
}
