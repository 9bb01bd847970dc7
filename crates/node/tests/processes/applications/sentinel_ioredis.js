"use strict";
// ioredis through Sentinel. `sentinel/libraries.rs` describes the arguments, and judges the writes.

const assert = require("node:assert");
const fs = require("node:fs");
const { Redis } = require("ioredis");
const { addresses: sentinels, mode: name, repeat, run } = require("./scenario");

const { CA_FILE: caFile, SHOP_PASSWORD: password } = process.env;

// As in docs/develop/clients.md:
const options = {
  sentinels, name, username: name, password,
  connectTimeout: 1000, sentinelCommandTimeout: 1000, socketTimeout: 2000,
  autoResendUnfulfilledCommands: false,
};

if (caFile) {
  // As in docs/develop/clients.md:
  const tls = { ca: fs.readFileSync(caFile) };
  Object.assign(options, { tls, sentinelTLS: tls, enableTLSForSentinelMode: true, sentinelUsername: name, sentinelPassword: password });
}

// As in docs/develop/clients.md:
const client = new Redis(options).on("error", console.error);

const reader = process.env.READS_REPLICA && new Redis({ ...options, role: "slave" }).on("error", console.error);

run(() => repeat(async (number) => {
  const length = await client.rpush("ioredis", number);
  if (reader) assert.ok((await reader.llen("ioredis")) >= length, "the replica is stale");
}));
