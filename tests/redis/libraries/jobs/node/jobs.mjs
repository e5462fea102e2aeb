// `node jobs.mjs JOB` uses one library as an application would, with the server in REDIS_URL.
import { deepStrictEqual as equal, ok } from "node:assert";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import KeyvRedis from "@keyv/redis";
import { createAdapter, createShardedAdapter } from "@socket.io/redis-adapter";
import Queue from "bull";
import { RedisStore as SessionStore } from "connect-redis";
import express from "express";
import { rateLimit } from "express-rate-limit";
import session from "express-session";
import Redis from "ioredis";
import Keyv from "keyv";
import { RedisStore as LimitStore } from "rate-limit-redis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import { createClient } from "redis";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { DataSource, EntitySchema } from "typeorm";

const url = process.env.REDIS_URL;
const TIMEOUT_MS = 90_000;
const HOUR_MS = 3_600_000;
const options = { url, socket: { connectTimeout: TIMEOUT_MS }, commandOptions: { timeout: TIMEOUT_MS } };
const times = (length, action) => Array.from({ length }, (_, index) => action(index));

async function serve(app) {
  const server = app.listen(0, "127.0.0.1");
  server.keepAliveTimeout = TIMEOUT_MS;
  await once(server, "listening");
  return (path, headers) => fetch(`http://127.0.0.1:${server.address().port}${path}`, { headers });
}

/** Starts a Socket.IO server with one browser in the room "tea". */
async function chatServer(adapter, name) {
  const [publisher, subscriber] = await Promise.all(times(2, () => createClient(options).connect()));
  const http = createServer().listen(0, "127.0.0.1");
  await once(http, "listening");
  const io = new Server(http, { adapter: adapter(publisher, subscriber, { requestsTimeout: TIMEOUT_MS }) });
  io.on("connection", (socket) => Object.assign(socket, { data: name }).join("tea")).on("name", (reply) => reply(name));
  const messages = [];
  const browser = connect(`http://127.0.0.1:${http.address().port}`);
  browser.on("message", (message) => messages.push(message)).on("name", (reply) => reply(name));
  await once(browser, "connect");
  // The adapter does not wait for its subscriptions.
  await subscriber.ping();
  return { io, browser, messages };
}

async function chat(adapter) {
  const [ann, bob] = [await chatServer(adapter, "ann"), await chatServer(adapter, "bob")];
  const members = async () => (await ann.io.in("tea").fetchSockets()).map((socket) => socket.data).sort();
  const sent = times(100, (number) => ({ number, bytes: Buffer.from([0, 255, number]) }));
  ann.io.to("coffee").emit("message", "for another room");
  for (const message of sent) ann.io.to("tea").emit("message", message);
  while (bob.messages.length < sent.length) await sleep(20);
  equal(bob.messages, sent);
  equal(await members(), ["ann", "bob"]);
  equal(await ann.io.serverSideEmitWithAck("name"), ["bob"]);
  equal((await ann.io.timeout(TIMEOUT_MS).emitWithAck("name")).sort(), ["ann", "bob"]);
  ann.io.in(bob.browser.id).disconnectSockets();
  await once(bob.browser, "disconnect");
  equal(await members(), ["ann"]);
}

const jobs = {
  async "connect-redis"() {
    const store = new SessionStore({ client: await createClient(options).connect() });
    const app = express().use(session({ store, secret: "test", resave: false, saveUninitialized: false }));
    app.get("/", (request, response) => response.json((request.session.visits = (request.session.visits ?? 0) + 1)));
    app.get("/read", (request, response) => response.json(request.session.visits));
    app.get("/logout", (request, response) => request.session.destroy(() => response.json(0)));
    const get = await serve(app);
    const first = await get("/");
    const ann = { cookie: first.headers.get("set-cookie").split(";")[0] };
    const visits = [await first.json()];
    for (const request of [["/", ann], ["/"], ["/read", ann], ["/logout", ann]]) visits.push(await (await get(...request)).json());
    equal(visits, [1, 2, 1, 2, 0]);
    equal((await store.all()).map((one) => one.visits), [1]);
    await store.clear();
    equal(await store.length(), 0);
  },

  async keyv() {
    const [cache, other] = ["cache", "other"].map((namespace) => new Keyv(new KeyvRedis(options), { namespace, throwOnErrors: true }));
    await other.set("kept", "é");
    await cache.setMany(times(150, (number) => ({ key: `${number}`, value: { number }, ttl: HOUR_MS })));
    equal(await cache.getMany(["7", "missing"]), [{ number: 7 }, undefined]);
    equal([await cache.delete("7"), await cache.has("7"), await cache.has("8")], [true, false, true]);
    await cache.set("brief", 1, 50);
    while (await cache.has("brief")) await sleep(20);
    const keys = new Set();
    for await (const [key] of cache.iterator()) keys.add(key);
    equal(keys.size, 149);
    await cache.clear();
    equal([await cache.get("8"), await other.get("kept")], [undefined, "é"]);
  },

  async "rate-limiter-flexible"() {
    const limiter = new RateLimiterRedis({ storeClient: new Redis(url), points: 10, duration: 3600 });
    const results = await Promise.allSettled(times(25, () => limiter.consume("ann")));
    equal(results.filter((result) => result.value).length, 10);
    const { consumedPoints, msBeforeNext } = await limiter.get("ann");
    ok(consumedPoints === 25 && msBeforeNext > 0 && msBeforeNext <= HOUR_MS);
    await limiter.delete("ann");
    equal((await limiter.consume("ann")).remainingPoints, 9);
    await limiter.block("ann", 3600);
    equal((await limiter.get("ann")).remainingPoints, 0);
  },

  async "express-rate-limit"() {
    const client = await createClient(options).connect();
    const store = new LimitStore({ sendCommand: (...command) => client.sendCommand(command) });
    const get = await serve(express().use(rateLimit({ store, limit: 10, windowMs: HOUR_MS }), (_, response) => response.end()));
    const responses = await Promise.all(times(25, () => get("/")));
    equal(responses.map((response) => response.status).sort(), times(25, (index) => (index < 10 ? 200 : 429)));
    await store.resetKey("127.0.0.1");
    equal((await get("/")).headers.get("x-ratelimit-remaining"), "9");
  },

  async bull() {
    const queue = new Queue("doubles", url).on("error", (error) => {
      throw error;
    });
    const added = await queue.addBulk(times(20, (number) => ({ data: { number } })));
    added.push(await queue.add({ number: 20 }, { priority: 1 }), await queue.add({ number: 21 }, { delay: 300 }));
    added.push(await queue.add({ number: 22, failures: 1 }, { attempts: 2, backoff: 100 }));
    const failing = await queue.add({ failures: 1 });
    queue.process(3, async ({ data, attemptsMade }) => {
      if (attemptsMade < data.failures) throw new Error("planned");
      return 2 * data.number;
    });
    for (const job of added) equal(await job.finished(), 2 * job.data.number);
    equal(await failing.finished().catch((error) => error.message), "planned");
    equal(await queue.getJobCounts(), { waiting: 0, active: 0, completed: 23, failed: 1, delayed: 0, paused: 0 });
    await queue.obliterate();
    equal(await queue.getCompletedCount(), 0);
  },

  async typeorm() {
    const Book = new EntitySchema({ name: "Book", columns: { id: { type: Number, primary: true }, title: { type: String } } });
    const cache = { type: "redis", options, duration: HOUR_MS };
    const source = await new DataSource({ type: "sqljs", entities: [Book], synchronize: true, cache }).initialize();
    const books = source.getRepository(Book);
    const query = (count) => books.createQueryBuilder().whereInIds(times(count, Number));
    // The key is the text of the query, unless the query has a name.
    const queries = [query(300).cache(true), query(900).cache(true), query(2).cache("named", HOUR_MS)];
    const titles = () => Promise.all(queries.map(async (one) => (await one.getOne()).title));
    await books.save({ id: 1, title: "old" });
    equal(await titles(), ["old", "old", "old"]);
    const lengths = (await new Redis(url).keys("SELECT*")).map((key) => key.length);
    ok(Math.min(...lengths) > 1500 && Math.max(...lengths) > 4000, `${lengths}`);
    await books.save({ id: 1, title: "new" });
    await source.queryResultCache.remove(["named"]);
    equal(await titles(), ["old", "old", "new"]);
    await source.queryResultCache.clear();
    equal(await titles(), ["new", "new", "new"]);
  },

  "socket.io": () => chat(createAdapter),
  "socket.io-sharded": () => chat(createShardedAdapter),

  async write() {
    const client = new Redis(url);
    for (let number = 0; ; number++) {
      console.log(await client.set(number, number).then(() => `ok ${number} ${Date.now()}`, (error) => `error ${error.message}`));
      await sleep(2);
    }
  },
};
await jobs[process.argv[2]]();
process.exit();
