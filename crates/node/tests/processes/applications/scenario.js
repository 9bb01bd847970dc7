"use strict";
// Repeats what an application does until standard input ends, while the test kills a server.
// Arguments: `plain` or `cluster`, and the addresses that the application knows.

const assert = require("node:assert/strict");
const path = require("node:path");
const { setTimeout: pause } = require("node:timers/promises");

const mode = process.argv[2];
const addresses = process.argv.slice(3).map((address) => {
  const colon = address.lastIndexOf(":");
  return { host: address.slice(0, colon), port: Number(address.slice(colon + 1)) };
});
/** For the keys of this process. */
const name = `${path.basename(process.argv[1], ".js")}-${mode}`;
/** How often a library may have sent an INCR again whose connection was lost, so that it counted twice. */
const REPEATED = 5;

/**
 * Calls `step` with 1, 2, 3 … and returns the last number. Errors are expected, but no wrong answers. Prints `worked`
 * and the number after each success, and in the end the longest time without one, in ms, then the number of steps and of errors.
 * @param {(number: number) => Promise<void>} step
 */
async function repeat(step) {
  let stopping = false;
  process.stdin.on("end", () => (stopping = true)).resume();
  console.log("ready");
  let last = performance.now();
  let [longest, number, failed] = [0, 0, 0];
  const succeeded = () => {
    const now = performance.now();
    longest = Math.max(longest, now - last);
    last = now;
  };
  while (!stopping) {
    number += 1;
    try {
      await step(number);
      succeeded();
      console.log(`worked ${number}`);
    } catch (error) {
      if (error instanceof assert.AssertionError || error instanceof ReferenceError) throw error;
      failed += 1;
      console.error(String(error));
    }
    await pause(30);
  }
  succeeded();
  console.log(`done ${Math.round(longest)} ${number} ${failed}`);
  return number;
}

/**
 * Writes numbered values, reads each, and counts. In the end all acknowledged values must be there.
 * @param {Pick<import("ioredis").Redis, "set" | "get" | "incr">} client
 */
async function writeAndCount(client) {
  /** @type {number[]} */
  const written = [];
  let counted = 0;
  const steps = await repeat(async (number) => {
    assert.equal(await client.set(`${name}:${number}`, String(number)), "OK");
    written.push(number);
    assert.equal(await client.get(`${name}:${number}`), String(number));
    const count = await client.incr(`${name}:count`);
    assert(count > counted, `${count} after ${counted}`);
    counted = count;
  });
  for (const number of written) assert.equal(await client.get(`${name}:${number}`), String(number));
  const count = Number(await client.get(`${name}:count`));
  assert(counted <= count && count <= steps + REPEATED, `${count} after ${counted}, in ${steps} steps`);
}

/**
 * Runs an application. Whatever it throws ends the process with an error.
 * @param {() => Promise<void>} application
 */
function run(application) {
  application().then(
    () => process.exit(0),
    (error) => {
      console.error(error);
      process.exit(1);
    },
  );
}

module.exports = { REPEATED, addresses, assert, mode, name, repeat, run, writeAndCount };
