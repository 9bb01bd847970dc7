// The console with TLS, and behind a proxy. `fronts.rs` prepares these steps.

const { once } = require("node:events");
const { readFileSync } = require("node:fs");
const http = require("node:http");
const https = require("node:https");
const path = require("node:path");

/** @typedef {InstanceType<typeof import("./tab.js").Tab>} Tab */

const PREFIX = "/tools/store";

/** Starts a proxy that adds TLS and a prefix, and returns its URL. @param {string} target @param {string} pki */
async function startProxy(target, pki) {
  const [cert, key] = ["server.pem", "server.key"].map((name) => readFileSync(path.join(pki, name)));
  const proxy = https.createServer({ cert, key }, (request, response) => {
    if (!request.url?.startsWith(`${PREFIX}/`)) return response.writeHead(404).end();
    const passed = http.get(target + request.url.slice(PREFIX.length), { headers: request.headers }, (answer) =>
      answer.on("error", () => response.destroy()).pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    return passed.on("error", () => (response.headersSent ? response.destroy() : response.writeHead(502).end("Bad Gateway")));
  });
  await once(proxy.listen(0, "127.0.0.1").unref(), "listening");
  return `https://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (proxy.address()).port}${PREFIX}`;
}

/** @param {Tab} tab */
async function withTls(tab) {
  await tab.load(`${tab.facts.url}/`);
  await tab.sees("main", "Healthy", "3 of 3", "Certificate valid for 3 days", "its TLS certificate expires at");
  await tab.fits("tls");
  await tab.open("keys");
  await tab.sees(".command", "--tls");
  tab.variables.CLOCKWISE_CACERT = path.join(tab.facts.pki, "ca.pem");
  await tab.runCommand("The same in a terminal");
  await tab.open("servers");
  await tab.sees("3 servers", /s2 \S+ Live/, /s3 \S+ Live/);
  tab.expected = /net::ERR_/;
}

/** @param {Tab} tab */
async function otherConsoleWithTls(tab) {
  const link = tab.page.locator(".banner a").first();
  tab.facts.url = new URL(String(await link.getAttribute("href"))).origin;
  // Until the next page has loaded, the old one asks its server.
  await link.click();
  await tab.sees("3 servers", /s1 ?: no answer/);
  tab.problems = tab.problems.filter((problem) => !problem.startsWith("GET https:"));
}

/** A request outside of the prefix fails the step. @param {Tab} tab */
async function behindProxy(tab) {
  tab.facts.url = await startProxy(tab.facts.url, tab.facts.pki);
  tab.expected = /status of 401/;
  for (const entry of ["/", "/ui/"]) {
    await tab.load(tab.facts.url + entry);
    await tab.page.waitForURL(`${tab.facts.url}/ui`);
  }
  await tab.become("admin", tab.facts.password);
  // The servers have no TLS.
  await tab.open("keys");
  await tab.runCommand("The same in a terminal");
  await tab.open("overview");
  await tab.sees("main", "Healthy", "3 of 3", "No TLS", "Whole 16,384");
  tab.expected = /net::ERR_/;
}

/** @param {Tab} tab */
async function proxyWithoutServer(tab) {
  await tab.sees(".banner", "The server does not answer (HTTP 502)");
  await tab.sees("main", "Unknown", "Not known without");
  await tab.until("a link without TLS", async () => (await tab.count('.banner a[href^="http://127.0.0.1:"]')) > 0);
}

module.exports = { withTls, otherConsoleWithTls, behindProxy, proxyWithoutServer };
