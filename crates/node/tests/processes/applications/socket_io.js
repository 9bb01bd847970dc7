// Two application servers of Socket.IO with the Redis adapter, each at another address and with a browser of its own. What
// one server emits reaches the browser of the other, and never twice.

const { once } = require("node:events");
const { createServer } = require("node:http");
const { createAdapter } = require("@socket.io/redis-adapter");
const { createClient } = require("redis");
const { Server } = require("socket.io");
const { io } = require("socket.io-client");
const assert = require("node:assert/strict");
const { addresses, repeat, run } = require("./scenario");

/** @typedef {{ server: import("socket.io").Server, browser: import("socket.io-client").Socket }} Site */

const PATIENCE_MS = 1000;

/** @param {unknown} error */
const log = (error) => console.error(String(error));

// The adapter does not catch the error of a PUBLISH whose connection breaks, and Node.js would end.
process.on("unhandledRejection", log);

/**
 * Starts an application server, and connects a browser to it.
 * @param {{ host: string, port: number }} address
 * @returns {Promise<Site>}
 */
async function start(address) {
  const publisher = createClient({ url: `redis://${address.host}:${address.port}` }).on("error", log);
  const subscriber = publisher.duplicate().on("error", log);
  await Promise.all([publisher.connect(), subscriber.connect()]);
  const http = createServer().listen(0, "127.0.0.1");
  const server = new Server(http, { adapter: createAdapter(publisher, subscriber) });
  server.on("connection", (socket) => socket.join("room"));
  await once(http, "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (http.address());
  const browser = io(`http://127.0.0.1:${port}`);
  await new Promise((resolve) => browser.once("connect", () => resolve(undefined)));
  return { server, browser };
}

/**
 * Fails if the message is lost, as it is while a subscriber has no connection.
 * @param {Site} from @param {Site} to @param {string} message
 */
async function deliver(from, to, message) {
  await new Promise((resolve, reject) => {
    to.browser.once(message, resolve);
    setTimeout(reject, PATIENCE_MS, new Error(`${message} has not arrived`));
    from.server.to("room").emit(message);
  });
}

run(async () => {
  const sites = await Promise.all(addresses.map(start));
  const [first, second] = sites;
  const received = sites.map(({ browser }) => {
    /** @type {string[]} */
    const messages = [];
    browser.onAny((message) => messages.push(message));
    return messages;
  });

  await repeat(async (number) => {
    await deliver(first, second, `question ${number}`);
    await deliver(second, first, `answer ${number}`);
  });

  for (const messages of received) assert.deepEqual(messages, [...new Set(messages)]);
  // The adapter counts the application servers with PUBSUB NUMSUB, and waits for as many answers.
  for (const { server } of sites) assert.equal((await server.fetchSockets()).length, sites.length);
});
