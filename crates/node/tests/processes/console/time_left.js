// The time that the console gives a layout change. `time_left.rs` prepares these steps.

const assert = require("node:assert/strict");

/** @typedef {InstanceType<typeof import("./tab.js").Tab>} Tab */

const FACTOR = 1.5;
/** Near the end, the age of a report outweighs the error of the estimate. */
const LEAST_LEFT_MS = 15000;
const COPY_LIMIT_MS = 400000;

/** Resolves to the shown and the real times left, when the copying has ended. @type {Promise<number[][]>} */
let watched;

/** @param {Tab} tab */
async function watch(tab) {
  const card = tab.page.locator('[aria-label="Change of the cluster"]', { hasText: "Step 1" });
  /** @type {[at: number, shown: number][]} */
  const seen = [];
  await card.waitFor();
  const began = Date.now();
  for (let [text] = await card.allInnerTexts(); text; [text] = await card.allInnerTexts()) {
    const [, amount, unit] = text.match(/Time left\s+(\d+) (\w+)/) ?? [];
    if (amount) seen.push([Date.now(), Number(amount) * (unit === "s" ? 1000 : 60000)]);
    assert.ok(Date.now() - began < COPY_LIMIT_MS, "the copying does not end");
    await new Promise((done) => setTimeout(done, 1000));
  }
  return seen.map(([at, shown]) => [shown, Date.now() - at]);
}

/** @param {Tab} tab */
async function watchTimeLeft(tab) {
  await tab.load(`${tab.facts.url}/ui#/ring`);
  await tab.sees("main", "Healthy");
  watched = watch(tab);
}

async function timeLeftWasRight() {
  const times = (await watched).filter((pair) => Math.max(...pair) >= LEAST_LEFT_MS);
  const wrong = times.filter(([shown, real]) => shown > real * FACTOR || real > shown * FACTOR);
  assert.ok(times.length > 0 && wrong.length === 0, `shown and real milliseconds: ${times.join("  ")}`);
}

module.exports = { watchTimeLeft, timeLeftWasRight };
