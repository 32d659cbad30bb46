// A tab of Chromium, used as a person would: by labels and by visible text. Every step waits.
import assert from "node:assert/strict";
import { chromium } from "playwright-core";
import { REMOTE_NAME } from "./cluster.js";
import { inspect, WIDE } from "./inspect.js";
import { eventually, LIMIT_MS } from "./wait.js";

export class Tab {
  async launch(origin, adminOrigin, faults) {
    this.adminOrigin = adminOrigin;
    this.origin = origin;
    this.remoteOrigin = origin.replace("127.0.0.1", REMOTE_NAME);
    this.faults = faults;
    const hosts = "MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1";
    this.browser = await chromium.launch({
      executablePath: process.env.CONSOLE_CHROMIUM,
      args: [
        "--disable-gpu",
        "--disable-quic",
        "--disable-lcd-text",
        "--font-render-hinting=none",
        "--no-proxy-server",
        `--host-resolver-rules=${hosts}`,
      ],
    });
    // The zone differs from UTC, so that a confusion of the two fails.
    this.page = await this.browser.newPage({
      viewport: WIDE,
      // nginx has a certificate of the test's own CA.
      ignoreHTTPSErrors: true,
      reducedMotion: "reduce",
      locale: "en-GB",
      timezoneId: "Asia/Tokyo",
    });
    this.page.setDefaultTimeout(LIMIT_MS);
    this.page.on("pageerror", (error) => faults.add(`error in a script: ${error.stack}`));
    this.page.on("request", (request) => {
      if (![origin, adminOrigin, this.remoteOrigin].includes(new URL(request.url()).origin))
        faults.add(`foreign request: ${request.url()}`);
    });
    await this.page.exposeFunction("reportFault", (text) => void faults.add(text));
    await this.page.addInitScript(() => {
      addEventListener("securitypolicyviolation", (event) =>
        window.reportFault(`violation of ${event.violatedDirective}: ${event.blockedURI}`),
      );
    });
  }

  /** What can be used: the open dialog, or else the whole page. */
  get front() {
    return this.page.locator("dialog[open], body:not(:has(dialog[open]))");
  }

  open = (path) => this.page.goto(this.origin + path);
  role = (role, name, within = this.front) => within.getByRole(role, { name, exact: true });
  field = (label) => this.front.getByLabel(label, { exact: true });
  rows = (hasText) => this.front.locator("tbody tr").filter({ hasText });
  press = (name, within) => this.role("button", name, within).click();
  follow = (name, within = this.page.locator("main")) =>
    this.role("link", name, within).first().click();
  section = (name) => this.follow(name, this.role("navigation", "Sections"));
  sees = (text, within = this.front) =>
    within.getByText(text).filter({ visible: true }).first().waitFor();
  counts = (locator, count) =>
    eventually(async () => assert.equal(await locator.count(), count, `the number of ${locator}`));
  isAt = (path) => eventually(() => assert.equal(this.page.url(), this.origin + path));

  /** Fills fields by their labels. */
  async fill(values) {
    for (const [label, value] of Object.entries(values)) {
      const field = this.field(label);
      if (await field.evaluate((element) => element.matches("select")))
        await field.selectOption({ label: value });
      else await field.fill(value);
    }
  }

  /** Opens a dialog with a button of the page. */
  async begin(name, within) {
    await this.press(name, within);
    await this.page.locator("dialog[open]").waitFor();
  }

  /** Submits the dialog, and waits until it has closed. */
  async submit(name, values = {}) {
    await this.fill(values);
    await this.press(name);
    await this.counts(this.page.locator("dialog"), 0);
  }

  /** Confirms a deletion, which must be impossible with another name. */
  async confirm(button, name) {
    await this.fill({ "Type this name to confirm": `${name}x` });
    assert(await this.role("button", button).isDisabled());
    await this.submit(button, { "Type this name to confirm": name });
  }

  async inspect(name) {
    await this.counts(this.page.locator(".loading"), 0);
    for (const fault of await inspect(this.page, name)) this.faults.add(`${name}: ${fault}`);
  }

  async describe() {
    return `---- ${this.page.url()}\n${(await this.front.innerText()).replace(/\s+/g, " ").slice(0, 2000)}`;
  }
}
