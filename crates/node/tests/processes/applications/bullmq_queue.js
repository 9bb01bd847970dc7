// BullMQ with default settings. `job_queues.rs` describes the arguments and the output, and judges the output.

const assert = require("node:assert/strict");
const { setTimeout: pause } = require("node:timers/promises");
const { Queue, QueueEvents, Worker } = require("bullmq");

/** The producer waits while so many jobs do, so that it is still at work when a server is killed. */
const BACKLOG = 50;

/** @param {unknown} error */
const report = (error) => console.error(String(error));

/**
 * @param {Queue} queue
 * @param {number} most
 */
async function waitForBacklog(queue, most) {
  const count = () => queue.getJobCountByTypes("waiting", "active").catch(() => Infinity);
  while ((await count()) > most) await pause(20);
}

/** @param {string} target A URL, or Sentinel addresses. */
function connectionTo(target) {
  const { MASTER_NAME: name, SHOP_PASSWORD: password } = process.env;
  return name && password ? throughSentinels(target, name, password) : { url: target };
}

/**
 * @param {string} addresses
 * @param {string} name
 * @param {string} [password]
 */
function throughSentinels(addresses, name, password) {
  const urls = addresses.split(",").map((address) => new URL(`redis://${address}`));
  const sentinels = urls.map((url) => ({ host: url.hostname, port: Number(url.port) }));
  // As in docs/develop/clients.md:
  const connection = {
    sentinels,
    name,
    username: name,
    password,
    connectTimeout: 1000,
    sentinelCommandTimeout: 1000,
    socketTimeout: 15000,
  };

  return connection;
}

async function main() {
  const jobs = Number(process.argv[2]);
  const options = process.argv.slice(3).map((target) => ({ connection: connectionTo(target) }));
  const queues = options.map((each) => new Queue("notes", each).on("error", report));
  const events = new QueueEvents("notes", options[0]).on("error", report);
  for (const each of options) new Worker("notes", async (job) => console.log(`ran ${job.data}`), each).on("error", report);
  events.on("stalled", ({ jobId }) => console.log(`stalled ${jobId}`));
  await events.waitUntilReady();
  console.log("ready");
  for (let number = 1, added = 0; added < jobs; number++) {
    const queue = queues[number % queues.length];
    assert(queue);
    if (number % 10 === 0) await waitForBacklog(queue, BACKLOG);
    const job = await queue.add("note", number).catch(report);
    console.log(`${job ? "added" : "failed"} ${number}`);
    if (!job) await pause(100);
    // The stream of events has outlasted the failure too.
    else if (++added === jobs) await job.waitUntilFinished(events, 120_000);
  }
  // A job whose worker missed a reply stays active until BullMQ finds it stalled.
  for (const queue of queues) await waitForBacklog(queue, 0);
  process.exit(0);
}

module.exports = { report, throughSentinels, waitForBacklog };
if (require.main?.filename === __filename) main();
