// The console in a tab of the browser, as the steps use it.

const assert = require("node:assert/strict");
const { spawnSync } = require("node:child_process");
const path = require("node:path");

/** @typedef {Record<"url" | "markup" | "hotKey" | "password" | "teamPassword" | "pki" | "program", string>} Facts */

const PATIENCE_MS = 90000;
const SIZES = {
  desktop: { width: 1440, height: 900 },
  laptop: { width: 1280, height: 800 },
  tablet: { width: 1024, height: 768 },
  phone: { width: 360, height: 740 },
};

class Tab {
  /** Errors, violations of the content security policy, dialogs, and requests that the console must not make. @type {string[]} */
  problems = [];
  /** The failed requests that the present step causes. @type {RegExp | null} */
  expected = null;
  /** Chromium ends open requests when an interface of the machine changes, as in tests with network namespaces. */
  networkChanges = 0;
  /** What the user has exported for copied commands. @type {Record<string, string>} */
  variables = {};

  /** @param {import("playwright-core").Page} page @param {Facts} facts */
  constructor(page, facts) {
    this.page = page;
    this.facts = facts;
    page.setDefaultTimeout(PATIENCE_MS);
    page.on("pageerror", (error) => this.problems.push(String(error.stack)));
    page.on("dialog", (dialog) => this.problems.push(`a dialog: ${dialog.message()}`));
    page.on("requestfailed", (request) => {
      if (request.failure()?.errorText.includes("ERR_NETWORK_CHANGED")) this.networkChanges++;
    });
    page.on("console", (line) => {
      // A server of a loaded machine may be unable to answer for a moment. The console then asks again.
      const isExpected = /status of 50[234]|ERR_NETWORK_CHANGED/.test(line.text()) || this.expected?.test(line.text());
      if (["error", "warning"].includes(line.type()) && !isExpected) this.problems.push(`${line.text()} ${line.location().url}`);
    });
    page.on("request", (request) => {
      const isOwnRead = request.method() === "GET" && request.url().startsWith(`${facts.url}/`);
      if (!isOwnRead) this.problems.push(`${request.method()} ${request.url()}`);
    });
  }

  /** @param {keyof typeof SIZES} size */
  resize(size) {
    return this.page.setViewportSize(SIZES[size]);
  }

  /** Loads a URL, or the present one, until no change of the network has cut a file off. @param {string} [url] */
  load(url) {
    return this.until("all files of the console", async () => {
      const changes = this.networkChanges;
      await (url ? this.page.goto(url) : this.page.reload()).catch((error) => {
        assert.match(String(error), /ERR_NETWORK_CHANGED/);
        this.networkChanges++;
      });
      return this.networkChanges === changes;
    });
  }

  /** Goes to a page without a reload. @param {string} place */
  async open(place) {
    await this.page.evaluate(async (hash) => {
      if (location.hash === hash) return;
      location.hash = hash;
      await new Promise((done) => addEventListener("hashchange", () => requestAnimationFrame(done), { once: true }));
    }, `#/${place}`);
  }

  /** Waits until the text of a card, or of the element of a selector, has all the parts. White space counts as one space.
   * @param {string} where @param {(string | RegExp)[]} parts */
  async sees(where, ...parts) {
    const selector = /^[A-Z\d]/.test(where) ? `section[aria-label="${where}"]` : where;
    const patterns = parts.map((part) => (typeof part === "string" ? part.replace(/[^\w ]/g, "\\$&") : part.source));
    const has = (/** @type {{ selector: string, patterns: string[] }} */ { selector, patterns }) => {
      const element = document.querySelector(selector);
      // biome-ignore lint/performance/useDomNodeTextContent: only the text that the user sees counts
      const text = (element instanceof HTMLElement ? element.innerText : element?.textContent)?.replace(/\s+/g, " ");
      return text !== undefined && patterns.every((pattern) => new RegExp(pattern).test(text));
    };
    await this.until(`${where} with ${parts.join(" and ")}`, () => this.page.evaluate(has, { selector, patterns }));
    assert.equal(await this.count("#injected, main img, body script"), 0, "a user's text has become markup");
  }

  /** @param {string} selector */
  count(selector) {
    return this.page.evaluate((selector) => document.querySelectorAll(selector).length, selector);
  }

  /** Waits until so many elements match. @param {string} selector @param {number} count */
  has(selector, count) {
    return this.until(`${count} of ${selector}`, async () => (await this.count(selector)) === count);
  }

  /** @param {string} what @param {() => Promise<boolean>} holds */
  async until(what, holds) {
    const began = Date.now();
    while (!(await holds())) {
      assert.ok(Date.now() - began < PATIENCE_MS, `not seen: ${what}`);
      await new Promise((done) => setTimeout(done, 150));
      await this.repeatFailedScan();
    }
  }

  /** A loaded machine can make a scan fail, and the console leaves the next try to the user. */
  repeatFailedScan() {
    return this.page.evaluate(() => {
      const button = document.querySelector(".page-keys .aside button");
      const hasFailed = /No data|no owner answered/.test(button?.closest(".card")?.textContent ?? "");
      if (hasFailed && button instanceof HTMLElement && button.textContent !== "Stop") button.click();
    });
  }

  /** Logs in as a user whose password copied commands get too. @param {string} user @param {string} password */
  async become(user, password) {
    await this.open("login");
    await this.logIn(user, password);
    await this.sees(".user", new RegExp(`^${user} `));
    this.variables.CLOCKWISE_PASSWORD = password;
  }

  /** Sends the form, again if the server was too slow to decide. @param {string} user @param {string} password */
  async logIn(user, password) {
    await this.page.fill("[name=user]", user);
    await this.page.fill("[name=password]", password);
    await this.until(`an answer to the login of ${user}`, async () => {
      const answer = this.page.waitForEvent("request", (request) => "authorization" in request.headers());
      await this.page.keyboard.press("Enter");
      const response = await (await answer).response();
      if (response && response.status() < 500) return true;
      await this.sees("form button", /^Log in$/);
      return false;
    });
  }

  /** Copies a command with its button, and runs it in bash. Its `FILE` has the text `input`. @param {string} label */
  async runCommand(label, input = "") {
    // The word "Copied" goes away by itself, so only the clipboard is sure to be seen.
    const clipboard = () => this.page.evaluate(() => navigator.clipboard.readText());
    await this.page.evaluate(() => navigator.clipboard.writeText("nothing"));
    await this.page.click(`button[aria-label="Copy: ${label}"]`);
    await this.until("a command in the clipboard", async () => (await clipboard()) !== "nothing");
    const line = await clipboard();
    assert.match(line, / --server /);
    const script = `clockwise() { "$0" "$@"; }; ${line.replace(/ < FILE$/, "")}`;
    let output = "";
    await this.until(`the success of ${line}`, async () => {
      const { status, stdout, stderr } = spawnSync("bash", ["-c", script, this.facts.program], {
        encoding: "utf8",
        env: { ...process.env, ...this.variables },
        input,
        maxBuffer: 2 ** 24,
      });
      if (status !== 0) console.error(stderr);
      output = stdout;
      return status === 0;
    });
    return output;
  }

  /** Saves a screenshot if `CLOCKWISE_CONSOLE_SHOTS` names a folder. @param {string} name */
  async shoot(name) {
    const folder = process.env.CLOCKWISE_CONSOLE_SHOTS;
    if (folder) await this.page.screenshot({ path: path.join(folder, `${name.replace(/\W+/g, "-")}.png`), fullPage: true });
  }

  /** Cards clip what is too wide, so the page's width alone would not tell. */
  tooWide() {
    return this.page.evaluate(() => {
      const boxes = [...document.querySelectorAll("html, .card, .tabs, .scroll:has(.stacks), .elements .scroll")];
      return boxes.filter((box) => box.scrollWidth > box.clientWidth + 1).map((box) => box.ariaLabel ?? box.className);
    });
  }

  /** Checks that the present page fits screens down to a phone, and takes screenshots in both themes. @param {string} name */
  async fits(name) {
    await this.shoot(name);
    await this.page.emulateMedia({ colorScheme: "dark" });
    await this.shoot(`${name} dark`);
    await this.page.emulateMedia({ colorScheme: "light" });
    for (const size of /** @type {const} */ (["laptop", "tablet", "phone"])) {
      await this.resize(size);
      await this.shoot(`${name} ${size}`);
      assert.deepEqual(await this.tooWide(), [], `${name} on a ${size}`);
    }
    await this.resize("desktop");
  }
}

/** The details of a key. @param {string} key */
function keyPlace(key) {
  return `keys?in=0&key=${encodeURIComponent(Buffer.from(key).toString("base64"))}`;
}

module.exports = { keyPlace, Tab };
