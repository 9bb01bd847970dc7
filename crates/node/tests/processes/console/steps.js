// What the console must show in each state of the cluster. `mod.rs` brings these states about, in this order.

const assert = require("node:assert/strict");
const { keyPlace } = require("./tab.js");

/** @typedef {InstanceType<typeof import("./tab.js").Tab>} Tab */

/** Opens the pages whose contents do not depend on the state of the cluster. @param {Tab} tab @param {string} state */
async function keysAndAccess(tab, state) {
  await tab.open("keys?list=largest");
  await tab.sees("Largest keys", "longlong", "97.7 KiB", "Scan again");
  await tab.shoot(`${state} keys`);
  await tab.open("access");
  await tab.sees("Users", "default", `${tab.facts.markup} Off`, `~${tab.facts.markup}`);
  await tab.shoot(`${state} access`);
}

/** @param {Tab} tab */
async function beforeInit(tab) {
  await tab.load(`${tab.facts.url}/`);
  assert.equal(tab.page.url(), `${tab.facts.url}/ui`);
  await tab.sees("Health", "Unavailable", "clockwise init");
  await tab.shoot("before init");
  await tab.open("ring");
  await tab.sees("main", "No ring yet");
}

/** @param {Tab} tab */
async function allWell(tab) {
  const { markup } = tab.facts;
  await tab.open("overview");
  await tab.sees("main", "Healthy", "4 of 4", "Whole 16,384", /Yes s1 s2 s3 s4/);
  await tab.shoot("well overview");
  await tab.open("servers?server=s1");
  await tab.sees("Server s1", `Rack ${markup}`);
  await tab.sees("Links", "All reported links are up");
  await tab.has(".matrix td.good", 12);
  await tab.shoot("well servers");
  await tab.open("ring");
  await tab.sees("main", "of the slots are whole", "No server holds writes", `dc1 / ${markup}`);
  await tab.has(".ring .node.live", 4);
  await tab.shoot("well ring");
  await keysAndAccess(tab, "well");
  await tab.open("access?list=clients");
  await tab.sees("Clients", markup);
  await tab.open("access?list=settings&server=s2");
  await tab.sees("Settings", "slowlog-max-len 128 Default");
  await tab.page.selectOption("select", "s1");
  await tab.sees("Settings", "slowlog-max-len 8 Server");
  await tab.open("access?list=policy");
  await tab.sees("Changes", "default", "injected");
}

/** @param {Tab} tab */
async function hotKey(tab) {
  const { hotKey, markup } = tab.facts;
  await tab.open("access?list=slowlog");
  await tab.sees("Slow log", hotKey, markup);
  await tab.shoot("slow log");
  await tab.open("keys");
  await tab.sees("tbody tr", hotKey);
  await tab.shoot("hot keys");
  await tab.page.click("tbody a");
  await tab.sees("Key", hotKey, "hot");
  assert.ok((await tab.runCommand("Show its copies")).includes(hotKey));
}

/** @param {Tab} tab */
async function keys(tab) {
  const { page } = tab;
  const { markup } = tab.facts;
  await tab.open("keys?list=siblings");
  await tab.sees("Keys with siblings", `conflict:${markup}`, "2 siblings", "1 key has");
  await page.click("tbody a");
  await tab.sees("Key", `first ${markup}`, `second ${markup}`, "GET returns this");
  await tab.has('[aria-label="Copies"] tbody tr', 3);
  await tab.shoot("siblings");
  // The context in the command must cover both siblings.
  await tab.runCommand("Replace the siblings with the contents of a file", "merged");
  await page.click("text=Read again");
  await tab.sees(".values", "merged");
  await tab.has(".values article", 1);
  await tab.open("keys?list=siblings&match=cart:*");
  await tab.sees("Keys with siblings", "No key that matches and that you may read has");

  await tab.open("keys?list=search&match=cart:*");
  await tab.sees("Keys that match", "Go on");
  await tab.until("all keys", async () => {
    await page.getByRole("button", { name: "Go on" }).evaluateAll((all) => all[0]?.dispatchEvent(new Event("click")));
    return (await tab.count("tbody tr")) === 100;
  });
  await page.fill("[name=match]", "bytes:*");
  await page.keyboard.press("Enter");
  await tab.sees("tbody", "bytes:\\xff\\x00");
  await page.click("tbody a");
  await tab.sees("Key", "\\xfe\\x01");

  await tab.open(keyPlace("line\nbreak\u202e"));
  await tab.sees("Key", "line\\x0abreak\\xe2\\x80\\xae", "value");
  assert.match(await tab.runCommand("Show its copies"), /key: +line\\nbreak./);
  await tab.open("keys?list=search&match=hash");
  await tab.sees("tbody", "Hash");
  await page.click("tbody a");
  await tab.sees(".elements", `${markup} ${markup}`, "__proto__ \\xe2\\x80\\xae");
  await tab.shoot("hash");
  await tab.open(keyPlace("zset"));
  await tab.sees("Key", "Sorted set", "\\x00 inf", "1 member");
  await tab.open(keyPlace("list"));
  await tab.sees("Key", "1–50 of 1,000 elements");
  assert.match(await tab.runCommand("Show all of it"), /999 +item/);
  await tab.open(keyPlace("missing"));
  await tab.sees("Key", "No value");
  await tab.open("keys?in=0&key=*");
  await tab.sees("main", "The link names no key");
}

/** @param {Tab} tab */
async function namespaces(tab) {
  const { markup } = tab.facts;
  await tab.open("namespaces");
  await tab.sees("Namespaces", /app 1 \d+ B None none quorum \S+ \S+% \S+ s\d s\d, s\d, s\d/);
  await tab.fits("namespaces");
  await tab.page.click("tbody a");
  await tab.sees("Keys that match", `${markup} Stream`, "1 key found");
  await tab.shoot("namespace keys");
  await tab.page.click("tbody a");
  await tab.sees("Key", "Keyspace app", `1-1 ${markup} ${markup}`, "1 entry");
  await tab.shoot("stream");
  assert.match(await tab.runCommand("Show its copies"), /stream/);
}

/** @param {Tab} tab */
async function allTeams(tab) {
  tab.expected = /status of 401/;
  await tab.load(`${tab.facts.url}/ui#/namespaces`);
  await tab.logIn("monitor", tab.facts.password);
  await tab.sees("Namespaces", /foreign 1 \d+ B None none quorum \S+ \S+% 0 s1 s1/, "shop Full 1");
  await tab.has("tbody a", 0);
  await tab.fits("all teams");
  await tab.open("overview");
  await tab.sees("main", "Degraded", "namespace shop is full, and refuses writes", "namespace foreign was added");
  await tab.page.click('[aria-label="Log out"]');
  await tab.logIn("admin", tab.facts.password);
  await tab.open("keys?list=largest");
  await tab.sees("main", "foreign:sharded", /left out: foreign \(\d+ B\), shop/);
  await tab.fits("left out");
  await tab.page.getByRole("link", { name: "foreign", exact: true }).click();
  await tab.sees("Largest keys", "foreign:1");
  await tab.page.click('[aria-label="Log out"]');
}

/** The tab still has the administrator's link to another namespace. Any 403 fails the step. @param {Tab} tab */
async function ownTeam(tab) {
  const seesOnly = async (/** @type {(string | RegExp)[]} */ ...parts) => {
    await tab.sees("main", ...parts);
    assert.doesNotMatch(await tab.page.locator("body").innerText(), /foreign|sharded/i);
  };
  await tab.logIn("shop", tab.facts.teamPassword);
  await seesOnly("shop:1 Hash", "1 key examined");
  await tab.sees("nav", /^Namespace Keys$/);
  await tab.page.click("tbody a");
  await seesOnly("Keyspace shop", `shop ${tab.facts.markup}`);
  for (const [list, text] of Object.entries({ hot: tab.facts.hotKey, prefixes: "shop: 1", search: "1 key found" })) {
    await tab.open(`keys?list=${list}`);
    await seesOnly(text);
  }
  for (const place of ["overview", "servers", "ring", "access?list=clients", "namespaces"]) {
    await tab.open(place);
    await seesOnly("is full", "Keys 1", "Limit 100 B", /Commands\/s [1-9]/, /CPU \S+%/, "Proposer s1");
  }
  await tab.fits("own team");
}

/** @param {Tab} tab */
async function prefixes(tab) {
  const { page } = tab;
  const { markup } = tab.facts;
  await tab.load(`${tab.facts.url}/ui#/keys?list=prefixes`);
  await tab.sees("Keys by prefix", "Scan again", "user: 30 33% 150 B", `${markup}: 1`, "\\xff: 1", "order String");
  await tab.fits("prefixes");
  await page.getByRole("link", { name: `${markup}:` }).click();
  await page.getByRole("link", { name: `${markup}:${markup}:` }).click();
  await tab.sees("Keys by prefix", "Scan again", `${markup}:${markup}:k String`, "1 key, 1 B");
  await tab.fits("prefix");
  await page.click("text=All keys");
  await page.getByRole("link", { name: "\\xff:" }).click();
  await tab.sees("Keys by prefix", "\\xff:k String");
  await tab.open("keys?list=prefixes&namespace=app&delimiter=/");
  await tab.sees("Keys by prefix", "jobs/ 1", "1 key,");
  await tab.open("keys?list=search&match=user");
  await page.getByRole("link", { name: "user*" }).click();
  await tab.sees("Keys that match", "30 keys found");

  // A large cluster: the scan waits for the user, and says what its numbers lack.
  const sum = { keys: 5, bytes: 5, expiring: 0 };
  const part = { keys: [], cursor: "0", progress: 0.25, examined: 60000, matched: 9, missing_slots: 0, warnings: [] };
  const json = { ...part, prefixes: [{ base64: btoa("a:"), ...sum }], total: sum, exact: false };
  await page.route(/v1\/keys\/prefixes/, (route) => route.fulfill({ json }));
  await tab.open("keys?list=prefixes");
  await tab.sees("Keys by prefix", "120,000 keys examined", "Go on", "only 25% of the slots", "a: ≥ 10", "8 more keys");
  await page.unrouteAll({ behavior: "ignoreErrors" });
}

/** @param {Tab} tab */
async function pages(tab) {
  const { markup } = tab.facts;
  const press = (/** @type {string} */ name) => tab.page.getByRole("button", { name }).click();
  await tab.open(keyPlace("queue:[1]*"));
  await tab.sees("Key", /1–\d+ of 600 elements/, `0 0${markup}`);
  assert.match(await tab.runCommand("Show all of it"), /"599</);
  await tab.open(keyPlace("profile:1"));
  await tab.sees("Key", "1–50 of 60 fields", `0${markup} ${markup}`);
  await press("Next");
  await tab.sees("Key", "51–60 of 60 fields");
  await tab.fits("hash pages");
  await tab.open(`${keyPlace("jobs/mail")}&namespace=app`);
  await tab.sees("Key", "1–50 of 60 entries", `1-1 ${markup} ${markup} job { "n": 1 }`, `${markup} 1 2 58 1-2`);
  await tab.fits("stream pages");
  await press("Next");
  await tab.sees("Key", "51–60 of 60 entries", /Value 1-51 /);
  await tab.sees("[aria-disabled]", "Next");
  await press("Previous");
  await tab.sees("Key", "1–50 of 60 entries");
}

/** @param {Tab} tab */
async function json(tab) {
  const note = JSON.stringify(`${tab.facts.markup}, {a:  [\\`);
  await tab.open(keyPlace("order"));
  await tab.sees("pre", "injected");
  assert.equal(
    await tab.page.textContent("pre"),
    `{\n  "id": 12345678901234567890,\n  "id": 1.10,\n  "1": [\n    1e999,\n    {}\n  ],\n  "note": ${note}\n}`,
  );
  await tab.fits("json");
  await tab.page.getByRole("link", { name: "Raw" }).click();
  await tab.sees(".format [aria-current]", "Raw");
  assert.equal(await tab.page.textContent("pre"), `{"id":12345678901234567890,"id":1.10,\\x0d\n"1":[1e999,{ }],"note":${note}}`);
}

/** @param {Tab} tab */
async function cache(tab) {
  await tab.open("servers?server=s1");
  await tab.sees("Server s1", /Plain port 127\S+/);
  await tab.sees("Memory and cache", /s1 \S+ MiB \S+ .iB \d+% [1-9]\d* [1-9]\d* 0/);
  await tab.fits("cache");
  const flush = `s1 got FLUSHALL from the user ${tab.facts.markup} at 127.0.0.1:50000 (\`job\`)`;
  const messages = { flush, disk_freed: "the disk has room", eviction: "s1 evicts keys", disk_full: "the disk is full" };
  const events = Object.entries(messages).map(([kind, message]) => ({ kind, message, time_ms: 1e12 }));
  await tab.page.route(/v1\/events/, (route) => route.fulfill({ json: { events } }));
  await tab.open("overview");
  await tab.sees("Recent events", flush, /2001, \d\d:\d\d:40/);
  await tab.has(".events .plain", 0);
  await tab.fits("events");
  await tab.has(".ring a", 1);
  await tab.has("[role=img] a", 0);
}

/** A scan that would never end gives its warnings, and stops when its list is left. @param {Tab} tab */
async function endlessScan(tab) {
  const { page } = tab;
  const json = { keys: [], cursor: "0", progress: 0.5, examined: 1, matched: 0, missing_slots: 0, warnings: ["s9 is too old"] };
  await page.route(/v1\/keys\/largest/, (route) => setTimeout(() => route.fulfill({ json }), 100));
  for (const place of ["keys?list=hot", keyPlace("missing")]) {
    await tab.open("keys?list=largest");
    await tab.sees("Largest keys", /skipped: [sS]9 is too old/, /([2-9]|\d\d) keys examined/, "Stop");
    await tab.has(".notice", 1);
    await tab.open(place);
    // Requests are reported in their order, so no earlier step is counted.
    await page.waitForRequest(/v1\/session/);
    let steps = 0;
    page.on("request", (request) => {
      if (request.url().includes("v1/keys/largest")) steps++;
    });
    await page.waitForRequest(/v1\/session/);
    assert.equal(steps, 0, place);
  }
  await page.unrouteAll({ behavior: "ignoreErrors" });
}

/** The report of the cluster fails or is old, while the server answers other requests. @param {Tab} tab */
async function outdated(tab) {
  const { page } = tab;
  const current = () => tab.sees("main", /server\? Healthy/, "Yes s1");
  await tab.open("overview");
  const fromProxy = { status: 504, body: "Gateway Timeout" };
  const fromServer = { status: 503, json: { code: "overloaded", message: "the server is busy" } };
  for (const answer of [fromProxy, fromServer]) {
    await current();
    await page.route(/v1\/cluster/, (route) => route.fulfill(answer));
    await tab.sees("main", /server\? Unknown Not up to date/, answer === fromProxy ? "HTTP 504" : "is busy", "Not known without");
    await tab.has(".answers", 0);
    await tab.shoot("outdated");
    await page.unrouteAll({ behavior: "ignoreErrors" });
  }

  // The tab comes back after an hour, and the answer is slow.
  await current();
  await new Promise((held) => page.route(/v1\/cluster/, held));
  const state = await page.evaluate(async () => {
    const now = Date.now;
    Date.now = () => now() + 3600000;
    document.dispatchEvent(new Event("visibilitychange"));
    await new Promise(requestAnimationFrame);
    Date.now = now;
    return [document.querySelector(".state")?.textContent, document.querySelectorAll(".answers").length];
  });
  assert.deepEqual(state, ["Unknown", 0]);
  await page.unrouteAll({ behavior: "ignoreErrors" });
  await tab.load();
  await current();
}

/** @param {Tab} tab */
async function phone(tab) {
  const lists = ["users", "clients", "settings", "slowlog", "policy"].map((list) => `access?list=${list}`);
  const keys = ["keys?list=largest", keyPlace("long".repeat(200)), keyPlace(`conflict:${tab.facts.markup}`)];
  await tab.resize("phone");
  for (const [at, place] of ["overview", "servers?server=s1", "ring", "namespaces", ...keys, ...lists].entries()) {
    await tab.open(place);
    await tab.has(".loading, .card > .meter", 0);
    await tab.shoot(`phone ${at} ${place.slice(0, 20)}`);
    assert.deepEqual(await tab.tooWide(), [], place);
  }
  await tab.resize("desktop");
}

/** @param {Tab} tab */
async function keyboard(tab) {
  const { page } = tab;
  const focused = () => page.evaluate(() => document.activeElement?.ariaLabel ?? document.activeElement?.textContent);
  const press = async (/** @type {string} */ name) => {
    for (let presses = 0; (await focused()) !== name; presses++) {
      assert.ok(presses < 40, `Tab does not reach ${name}`);
      await page.keyboard.press("Tab");
    }
    await page.keyboard.press("Enter");
  };
  const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const light = await background();
  await page.emulateMedia({ colorScheme: "dark" });
  await tab.until("the dark theme", async () => (await background()) !== light);
  const dark = await background();
  await page.emulateMedia({ colorScheme: "light" });
  await tab.has('[aria-label="Dark theme"]', 1);
  await press("Dark theme");
  await tab.load();
  await tab.has("main h1", 1);
  assert.equal(await background(), dark);

  await press("Ring");
  await tab.sees("Shares by server", "s2");
  await press("s2");
  await tab.sees(".ring .centre", "of the slots are on s2");
  await page.evaluate(() => getSelection()?.selectAllChildren(document.querySelector("tbody .number") ?? document.body));
  const selection = () => page.evaluate(() => String(getSelection()));
  const selected = await selection();
  assert.match(selected, /^[\d,]+$/);
  // The second answer comes after the first was drawn.
  for (let refresh = 0; refresh < 2; refresh++) await page.waitForResponse(/v1\/ring/);
  assert.deepEqual([await focused(), await selection()], ["s2", selected]);
  await tab.shoot("dark ring");
  await press("Light theme");
  await tab.until("the light theme", async () => (await background()) === light);
}

/** @param {Tab} tab */
async function serverDown(tab) {
  await tab.open("overview");
  await tab.sees("main", "Degraded", "3 of 4", /attention\. s3/, "No s1 s2 s4", "s3 is down", /Short of a copy [1-9]/);
  await tab.shoot("down overview");
  await tab.open("servers");
  await tab.sees("main", /s3 ?: no answer/, /Down numbers \d+ \w+ old/, "for s3", "s3 is not reached by any other server");
  await tab.fits("down servers");
  await keysAndAccess(tab, "down");
  await tab.open("ring");
  await tab.sees("Hints", /s3 at s.* Waiting [1-9]/);
  await tab.has(".ring .node.down", 1);
  for (const part of [".copy.away", ".stand-in", ".flow.held", ".health.short"])
    await tab.until(part, async () => (await tab.count(`.ring ${part}`)) > 0);
  await tab.shoot("down ring");
}

/** The page of the last step follows by itself. @param {Tab} tab */
async function hintsDrained(tab) {
  await tab.sees("main", "No server holds writes", "Whole 16,384", "Healthy");
  await tab.has(".ring :is(.away, .stand-in, .flow, .short, .down)", 0);
}

/** @param {Tab} tab */
async function joining(tab) {
  await tab.open("overview");
  await tab.sees("Change of the cluster", "Add s5", "Paused");
  await tab.shoot("join overview");
  await tab.open("servers");
  await tab.sees("5 servers", /s5 \S+ Joining/);
  await tab.shoot("join servers");
  await keysAndAccess(tab, "join");
  await tab.open("ring");
  await tab.sees("main", "Waits for s5", /Joining 0 → [1-9]/);
  await tab.has(".ring .flow.moving", 4);
  await tab.shoot("join ring");
  await tab.runCommand("Go on copying");
}

/** @param {Tab} tab */
async function joined(tab) {
  await tab.sees("Earlier changes", "Add s5 Done");
  await tab.has(".ring .node.live", 5);
  await tab.has(".ring :is(.flow, .vacant)", 0);
  // `default` is switched off next.
  tab.expected = /status of 401/;
}

/** @param {Tab} tab */
async function logins(tab) {
  await tab.has("form [name=password]", 1);
  await tab.logIn("admin", "wrong");
  await tab.until("the refusal", () => tab.page.getByRole("alert").getByText("password is wrong").isVisible());
  await tab.shoot("login");
  const roles = { read: [0, 1, 0], write: [0, 1, 0], monitor: [1, 0, 0], backup: [1, 1, 0], admin: [1, 1, 1] };
  for (const [role, [cluster, keys, users]] of Object.entries(roles)) {
    await tab.logIn(role, tab.facts.password);
    await tab.sees(".user", `${role} ${role}`);
    await tab.open("servers");
    await tab.sees("main", cluster ? "5 servers" : "Not allowed");
    await tab.shoot(`role ${role}`);
    await tab.open("keys?list=search&match=cart:?");
    await tab.sees("main", keys ? "Scan again" : "Not allowed");
    // The user `write` has only the keys `cart:1*`.
    await tab.has("tbody tr", role === "write" ? 1 : 10 * keys);
    await tab.open("access?list=users");
    await tab.sees("main", users ? "monitor On monitor" : "Not allowed");
    if (role === "admin") break;
    await tab.page.click('[aria-label="Log out"]');
    assert.equal(await tab.page.evaluate(() => sessionStorage.length), 0);
  }
  await tab.load();
  // The banner of the next step needs the addresses of the servers.
  await tab.open("servers");
  await tab.sees("main", "5 servers");
  await tab.open("overview");
  await tab.sees("main", "5 of 5");
  assert.deepEqual(await tab.page.context().cookies(), []);
  tab.expected = /net::ERR_/;
}

/** @param {Tab} tab */
async function ownServerDown(tab) {
  // The page keeps the last report, which a slow server may have missed.
  await tab.sees(".banner", "The server does not answer", /Other consoles: s[2-5]/);
  await tab.sees("main", "Unknown", /\d of 5/, "Not known without");
  await tab.shoot("no answer");
}

/** @param {Tab} tab */
async function ownServerBack(tab) {
  await tab.has(".banner .notice, .page.outdated", 0);
  await tab.sees(".user", "admin");
}

module.exports = {
  beforeInit,
  allWell,
  hotKey,
  keys,
  namespaces,
  allTeams,
  ownTeam,
  prefixes,
  pages,
  json,
  cache,
  endlessScan,
  outdated,
  phone,
  keyboard,
  serverDown,
  hintsDrained,
  joining,
  joined,
  logins,
  ownServerDown,
  ownServerBack,
};
