// Starts Chromium, and runs each step that a line of standard input names. Arguments: the facts as JSON, and the program.

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { createInterface } = require("node:readline");
const { chromium } = require("playwright-core");
const { Tab } = require("./tab.js");

/** @type {Record<string, (tab: InstanceType<typeof Tab>) => Promise<void>>} */
const STEPS = {
  ...require("./fronts.js"),
  ...require("./names.js"),
  ...require("./outages.js"),
  ...require("./steps.js"),
  ...require("./time_left.js"),
  ...require("./unfit.js"),
};

const FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--disable-background-networking",
  "--disable-component-update",
  "--no-proxy-server",
];

async function main() {
  const executablePath = execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
  const browser = await chromium.launch({ executablePath, args: FLAGS, timeout: 300000 });
  try {
    const permissions = ["clipboard-read", "clipboard-write"];
    // Chromium does not know the CA of the tests.
    const page = await browser.newPage({ reducedMotion: "reduce", permissions, ignoreHTTPSErrors: true });
    const tab = new Tab(page, { ...JSON.parse(process.argv[2]), program: process.argv[3] });
    await tab.resize("desktop");
    for await (const name of createInterface({ input: process.stdin })) {
      try {
        await STEPS[name](tab);
        assert.deepEqual(tab.problems, []);
      } catch (error) {
        console.error(tab.problems, page.url(), await page.locator("body").innerText());
        throw error;
      }
      console.log(`passed ${name}`);
    }
  } finally {
    await browser.close();
  }
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
