// Measures how many empty jobs BullMQ adds and completes in a second. `cluster-bench --scenario bullmq` runs this script.
// Arguments: a port on 127.0.0.1, the number of jobs, and how many of them are added and worked on at a time. Prints JSON.

const assert = require("node:assert/strict");
const { randomUUID } = require("node:crypto");
const { Queue, Worker } = require("bullmq");

/** Runs `jobs` jobs through a new queue, and returns the seconds from the first `add` to the last completion.
 * @param {number} port
 * @param {number} jobs
 * @param {number} concurrency
 */
async function measure(port, jobs, concurrency) {
  const connection = { host: "127.0.0.1", port };
  const queue = new Queue(randomUUID(), { connection });
  const worker = new Worker(queue.name, async () => {}, { connection, concurrency });
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  let [added, completed] = [0, 0];
  const finished = new Promise((resolve, reject) => {
    worker.on("completed", () => ++completed === jobs && resolve(null));
    worker.on("failed", (_, error) => reject(error));
    worker.on("error", reject);
  });
  const produce = async () => {
    while (added < jobs) await queue.add("note", { number: added++, text: "x".repeat(100) });
  };
  const began = performance.now();
  await Promise.all([finished, ...Array.from({ length: concurrency }, produce)]);
  const seconds = (performance.now() - began) / 1000;
  assert.equal(await queue.getCompletedCount(), jobs);
  await Promise.all([worker.close(), queue.close()]);
  return seconds;
}

async function main() {
  const [port = 0, jobs = 10000, concurrency = 50] = process.argv.slice(2).map(Number);
  assert(port > 0 && jobs > 0 && concurrency > 0, "usage: bullmq_rate.js PORT [JOBS [CONCURRENCY]]");
  // Lets Node.js compile the client first.
  await measure(port, Math.ceil(jobs / 10), concurrency);
  const seconds = await measure(port, jobs, concurrency);
  console.log(JSON.stringify({ jobs, concurrency, jobs_per_s: Math.round(jobs / seconds) }));
}

main();
