// Adds BullMQ jobs at a steady rate and works on them, until SIGUSR2. Then it lists the jobs that the queue has.
// Arguments: the master name and the Sentinel addresses. `bench/failover/src/jobs.rs` describes the output, and judges it.

const assert = require("node:assert/strict");
const { setTimeout: pause } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");
const { report, throughSentinels, waitForBacklog } = require("./bullmq_queue");

const INTERVAL_MS = 20;
/** BullMQ needs up to 90 s to find a stalled job. */
const DRAIN_MS = 100_000;
const PAGE = 100;

/**
 * @param {string} event
 * @param {number} job
 */
const note = (event, job = 0) => console.log(`${event} ${job} ${Math.round(performance.now())}`);

/**
 * @param {Queue} queue
 * @param {import("bullmq").JobType} state
 */
async function list(queue, state) {
  const count = await queue.getJobCountByTypes(state);
  for (let first = 0; first < count; first += PAGE) {
    for (const job of await queue.getJobs([state], first, first + PAGE - 1)) if (job) note(state, job.data);
  }
}

async function main() {
  const [name, sentinels] = process.argv.slice(2);
  assert(name && sentinels, "usage: bullmq_failover.js NAME HOST:PORT,...");
  const connection = {
    ...throughSentinels(sentinels, name),
    username: undefined,
    // Otherwise the client stays with a Redis primary that is cut off.
    failoverDetector: true,
    // BullMQ's own delay grows from this to 20 s, which would lengthen a slow failover.
    retryStrategy: () => 1000,
  };
  const queue = new Queue("notes", { connection }).on("error", report);
  const worker = new Worker("notes", async (job) => note("ran", job.data), { connection }).on("error", report);
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  let stopping = false;
  process.on("SIGUSR2", () => {
    stopping = true;
  });
  note("ready");
  for (let number = 1; !stopping; number++) {
    await Promise.all([queue.add("note", number).then(() => note("added", number), report), pause(INTERVAL_MS)]);
  }
  note("stopped");
  await Promise.race([waitForBacklog(queue, 0), pause(DRAIN_MS)]);
  for (const state of /** @type {const} */ (["waiting", "active", "failed", "completed"])) await list(queue, state);
  note("done");
}

main();
