// The console without a pointer.
import assert from "node:assert/strict";
import { eventually } from "../harness/wait.js";

export function keyboard({ tab, test }) {
  const hasFocus = (locator) => locator.evaluate((element) => element === document.activeElement);
  const getsFocus = (locator) =>
    eventually(async () => assert(await hasFocus(locator), `the focus of ${locator}`));
  async function activate(role, name) {
    const target = tab.role(role, name);
    for (let presses = 0; !(await hasFocus(target)); presses++) {
      assert(presses < 60, `Tab does not reach ${name}`);
      await tab.page.keyboard.press("Tab");
    }
    await tab.page.keyboard.press("Enter");
  }

  test("a keyboard alone finds, creates and deletes a topic", async () => {
    const keys = tab.page.keyboard;
    await tab.open("/");
    await activate("link", "Topics");
    await getsFocus(tab.role("main"));
    await activate("button", "Create topic");
    await getsFocus(tab.field("Name"));
    await keys.press("Escape");
    await getsFocus(tab.role("button", "Create topic"));
    await keys.press("Enter");
    await getsFocus(tab.field("Name"));
    await keys.type("typed\n");
    await activate("button", "Delete");
    await getsFocus(tab.field("Type this name to confirm"));
    await keys.type("typed\n");
    await tab.field("Filter topics").waitFor();
    await keys.type("/ledg");
    await tab.isAt("/console/topics?filter=ledg");
    await tab.counts(tab.rows(), 1);
    await activate("link", "ledger");
    await activate("link", "Records");
    await tab.sees("binary");
  });

  test("the chosen colours outlast a reload", async () => {
    await tab.open("/console/nowhere");
    await tab.sees("The console has no page at this address");
    await activate("button", "Switch to dark colours");
    await tab.page.reload();
    await activate("button", "Switch to light colours");
    await tab.page.locator("html[data-theme=light]").waitFor();
  });
}
