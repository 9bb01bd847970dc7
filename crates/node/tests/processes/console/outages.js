// Backups, joins, restarts and dead owners. `outages.rs` prepares these steps.

const assert = require("node:assert/strict");

/** @typedef {InstanceType<typeof import("./tab.js").Tab>} Tab */

/** What the reports have said about the server that joins. @type {string[]} */
const findingsOfJoiner = [];

/** @param {Tab} tab */
async function noBackup(tab) {
  await tab.load(`${tab.facts.url}/ui`);
  // A report may be a second old.
  for (let refresh = 0; refresh < 2; refresh++) await tab.page.waitForResponse(/v1\/cluster/);
  await tab.sees("main", "3 of 3", "Last backup None");
}

/** @param {Tab} tab */
async function wholeBackup(tab) {
  await tab.sees("main", /Last backup \d+ \w+ ago/);
  // The gap needs an interval without the reads that have awaited the start of the cluster.
  await tab.sees("Requests per second", /(^| )0 ?reads/);
}

/** All reads go to s2. @param {Tab} tab */
async function wholeTraffic(tab) {
  await tab.sees("Requests per second", /[1-9]\d\S* ?reads/);
  await tab.shoot("whole traffic");
}

/** @param {Tab} tab */
async function gapInTraffic(tab) {
  const title = "Requests per second";
  await tab.sees(title, "a server's part is missing", /(^| )0 ?reads/);
  await tab.has(".chart .gap", 3);
  await tab.fits("gap");
  await tab.page.focus(`[aria-label="${title}"] .plot`);
  await tab.until("a time without a number", async () => {
    await tab.page.keyboard.press("ArrowLeft");
    return (await tab.page.textContent(`[aria-label="${title}"] strong`)) === "–";
  });
}

/** @param {Tab} tab */
async function beforeJoin(tab) {
  await tab.load(`${tab.facts.url}/ui`);
  await tab.sees("main", "Healthy", "3 of 3");
  tab.page.on("response", async (response) => {
    /** @type {{ findings?: { server: string, message: string }[], servers: { state: string }[] } | null} */
    const report = response.url().endsWith("v1/cluster") ? await response.json().catch(() => null) : null;
    if (report?.servers?.[3]?.state !== "joining") return;
    // A loaded machine can make any server miss a survey.
    const findings = report.findings?.filter(({ server, message }) => server === "s4" && !message.includes("no answer"));
    findingsOfJoiner.push(...(findings ?? []).map(({ message }) => message));
  });
}

/** @param {Tab} tab */
async function afterJoin(tab) {
  await tab.sees("main", "Healthy", "4 of 4", "change is done");
  assert.deepEqual(findingsOfJoiner, []);
}

/** @param {Tab} tab */
async function oneOwnerDead(tab) {
  await tab.open("namespaces");
  await tab.sees("Namespaces", "shop Degraded 1", "It is short of a copy: s2 does not answer");
  await tab.has("tbody .marked.bad", 1);
}

/** @param {Tab} tab */
async function twoOwnersDead(tab) {
  const problem = "Too few owners take its writes: s2 does not answer, s3 does not answer";
  await tab.sees("Namespaces", "shop Unavailable 1", problem);
  await tab.has("tbody .marked.bad", 2);
  await tab.fits("dead owners");
  await tab.become("shop", tab.facts.teamPassword);
  await tab.sees("main", /is it\? Unavailable/, problem, "Keys 1");
  await tab.has(".tiles .marked.bad", 2);
  await tab.fits("own dead owners");
}

/** @param {Tab} tab */
async function allOwnersDead(tab) {
  await tab.sees("main", "s4 does not answer", "Keys ? Size ?");
}

/** @param {Tab} tab */
async function backlog(tab) {
  await tab.load(`${tab.facts.url}/ui#/ring`);
  await tab.sees("main", "s3 Catching up", /Short of a copy [1-9]/, /(^|\D)\d\d?% of the slots are whole/);
  await tab.has(".ring .health.whole", 0);
  await tab.shoot("backlog");
}

module.exports = {
  noBackup,
  wholeBackup,
  wholeTraffic,
  gapInTraffic,
  beforeJoin,
  afterJoin,
  oneOwnerDead,
  twoOwnersDead,
  allOwnersDead,
  backlog,
};
