"use strict";
// ioredis, with one server or as a cluster client. With the variable `CA_FILE`, with TLS and as a user.

const fs = require("node:fs");
const { Redis, Cluster } = require("ioredis");
const { addresses, assert, mode, name, run, writeAndCount } = require("./scenario");

const { CA_FILE: caFile, SHOP_PASSWORD: password } = process.env;
// As in docs/develop/other-clients.md:
const secured = () => ({ tls: { ca: fs.readFileSync(caFile) }, username: "shop", password });

const redisOptions = caFile ? secured() : {};

run(async () => {
  const client =
    mode === "plain" ? new Redis({ ...addresses[0], ...redisOptions }) : new Cluster(addresses, { redisOptions });
  client.on("error", (error) => console.error(String(error)));

  // Keys with the same tag can be in one pipeline of a cluster client.
  const tag = `{${name}}`;
  const counts = [client.incr(`${tag}:n`), client.incrby(`${tag}:n`, 5), client.decr(`${tag}:n`)];
  assert.deepEqual(await Promise.all(counts), [1, 6, 5]);
  assert.equal(await client.set(`${tag}:once`, 1, "EX", 100, "NX"), "OK");
  assert.equal(await client.set(`${tag}:once`, 2, "EX", 100, "NX"), null);
  assert((await client.ttl(`${tag}:once`)) > 0);
  for (const many of [client.pipeline(), client.multi()]) {
    const replies = await many.set(`${tag}:a`, 1).incr(`${tag}:a`).expire(`${tag}:a`, 100).exec();
    assert.deepEqual(replies, [[null, "OK"], [null, 2], [null, 1]]);
  }
  const found = [];
  for (const node of mode === "plain" ? [client] : client.nodes("master")) {
    for await (const keys of node.scanStream({ match: `${tag}:*` })) found.push(...keys);
  }
  assert.deepEqual(found.sort(), ["a", "n", "once"].map((key) => `${tag}:${key}`));

  await writeAndCount(client);
});
