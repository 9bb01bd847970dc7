// BullMQ with default settings: a queue and a worker at each URL. Every queue must list the workers that run.

const assert = require("node:assert/strict");
const { setTimeout: pause } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

/**
 * @param {Queue} queue
 * @param {Worker[]} workers
 */
async function expectListed(queue, workers) {
  const expected = workers.map((worker) => worker.opts.name).join();
  const listed = async () =>
    (await queue.getWorkers())
      .map((client) => client.rawname?.split(":w:")[1])
      .sort()
      .join();
  // A worker names and closes its connection in the background.
  for (let attempt = 0; attempt < 300 && (await listed()) !== expected; attempt++) await pause(100);
  assert.equal(await listed(), expected);
}

async function main() {
  const connections = process.argv.slice(2).map((url) => ({ url }));
  const queues = connections.map((connection) => new Queue("notes", { connection }));
  const workers = connections.map((connection, at) => new Worker("notes", async () => {}, { connection, name: `at-${at}` }));
  for (const queue of queues) await expectListed(queue, workers);
  while (workers.length > 0) {
    await workers.pop()?.close();
    for (const queue of queues) await expectListed(queue, workers);
  }
  process.exit(0);
}

main();
