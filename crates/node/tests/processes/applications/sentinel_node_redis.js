"use strict";
// node-redis through Sentinel. `sentinel/libraries.rs` describes the arguments, and judges the writes.

const { createSentinel } = require("redis");
const { addresses: sentinels, mode: name, repeat, run } = require("./scenario");

const password = process.env.SHOP_PASSWORD;

run(async () => {
  // As in docs/develop/clients.md:
  const timeouts = (socketTimeout) => ({ pingInterval: 300, socket: { connectTimeout: 1000, socketTimeout } });
  const client = createSentinel({
    name, sentinelRootNodes: sentinels,
    sentinelClientOptions: timeouts(1000),
    nodeClientOptions: { ...timeouts(2000), username: name, password },
    maxCommandRediscovers: 0,
  });
  client.on("error", console.error);
  while (!(await client.connect().catch(console.error))) await new Promise((resolve) => setTimeout(resolve, 1000));

  await repeat((number) => client.rPush("node-redis", String(number)));
});
