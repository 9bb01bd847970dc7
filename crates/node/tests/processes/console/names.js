// Names of keys and users, and the commands that users copy. `names.rs` prepares these steps.

const assert = require("node:assert/strict");
const { keyPlace } = require("./tab.js");

/** @typedef {InstanceType<typeof import("./tab.js").Tab>} Tab */

const NAMES = String.raw`a\x00 a\\x00 a\xff a\\xff a a\x20 a\xc2\xa0 "" \x22" dom\\user list[1] grüße star\xff*`.split(" ");

/** @param {Tab} tab */
async function shownNames(tab) {
  return (await tab.page.locator("tbody bdi").allTextContents()).sort();
}

/** @param {Tab} tab @param {string} pattern @param {string[]} names */
async function finds(tab, pattern, names) {
  await tab.page.fill("[name=match]", pattern);
  await tab.page.keyboard.press("Enter");
  const expected = JSON.stringify(names.toSorted());
  await tab.until(`${expected} for ${pattern}`, async () => JSON.stringify(await shownNames(tab)) === expected);
}

/** Each value equals the name of its key. @param {Tab} tab */
async function unambiguousNames(tab) {
  await tab.load(`${tab.facts.url}/ui#/access?list=slowlog`);
  await tab.sees("Slow log", String.raw`a\xff`, String.raw`a\\xff`);
  await tab.open("keys?list=search");
  await finds(tab, "*", NAMES);
  await tab.fits("names");
  for (const name of NAMES) await finds(tab, name, [name]);
  for (const [key, value] of Object.entries({ "a\0": String.raw`a\x00`, "a\\x00": String.raw`a\x5cx00` })) {
    await tab.open(keyPlace(key));
    await tab.sees("pre", value);
  }
  await tab.open(`keys?list=largest&match=${encodeURIComponent(String.raw`a\x20`)}`);
  assert.match(await tab.runCommand("The same in a terminal"), /2 bytes/);
  await tab.open("keys?list=search&match=new");
  await tab.sees("Keys that match", "No keys found");
}

/** The key is new. @param {Tab} tab */
function searchAgain(tab) {
  return finds(tab, "new", ["new"]);
}

/** A tombstone may be gone already, and nothing tells then whether the key has existed. @param {Tab} tab */
async function absentKeys(tab) {
  for (const key of ["gone", "short", "missing"]) {
    await tab.open(keyPlace(key));
    await tab.sees("Key", key, `The key was deleted or has expired${key === "missing" ? ", if it ever existed" : ""}`);
  }
}

/** @param {Tab} tab */
async function teamsAndTheirUsers(tab) {
  await tab.open("access");
  await tab.sees("Users", "default On admin No password", "shop On admin in shop Password");
  await tab.fits("users");
  await tab.open("namespaces");
  await tab.sees("Namespaces", /shop 1 \d+ B None none (not )?local /);
}

/** @param {Tab} tab */
async function busiestFirst(tab) {
  const [shop] = (await (await fetch(`${tab.facts.url}/v1/namespaces`)).json()).namespaces;
  const loads = { idle: [0, 0], few: [0.0001, 3], low: [0.001, 90], high: [0.004, 50] };
  const namespaces = Object.entries(loads).map(([name, [cpu_cores, commands_per_second]]) => {
    return { ...shop, name, cpu_cores, commands_per_second, not_local: name === "low" ? "s2 is away" : null };
  });
  await tab.page.route(/v1\/namespaces/, (route) => route.fulfill({ json: { namespaces } }));
  await tab.sees(
    "Namespaces",
    /high .* low .* not local .* few .* idle/,
    "Reads of low are not local at present, because s2 is away",
  );
  await tab.page.unrouteAll({ behavior: "ignoreErrors" });
  // `default` is switched off next.
  tab.expected = /status of 401/;
}

/** Runs every command that a page offers to a user who is no administrator. @param {Tab} tab */
async function copiedCommands(tab) {
  const { password, teamPassword } = tab.facts;
  const ofKeys = (/** @type {string} */ key) => ({ "keys?list=hot": 1, "keys?list=largest": 1, [keyPlace(key)]: 1 });
  const ofCluster = { overview: 0, ring: 0, namespaces: 0 };
  for (const [user, places] of Object.entries({ read: ofKeys("conflict"), shop: ofKeys("cart"), monitor: ofCluster })) {
    await tab.become(user, user === "shop" ? teamPassword : password);
    if (user === "shop") await tab.sees(".user", "admin in shop");
    for (const [place, count] of Object.entries(places)) {
      await tab.open(place);
      await tab.has(".loading", 0);
      await tab.has(".commands .command", count);
      for (const label of await tab.page.locator(".command .label").allTextContents()) await tab.runCommand(label);
    }
  }
}

module.exports = { unambiguousNames, searchAgain, absentKeys, teamsAndTheirUsers, busiestFirst, copiedCommands };
