// `node backlogs.cjs CASE` works off a backlog. ../test_backlogs.py describes the variables.
const { deepStrictEqual: equal } = require("node:assert");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");

const [library, call] = process.argv[2].split("-");
const url = process.env.REDIS_URL;
const BACKLOG = Number(process.env.BACKLOG);
const BATCH = 1000;
const TIMEOUT_MS = 90_000;
const HOUR_MS = 3_600_000;
const PREFIX = "bull:jobs:";
const payload = "x".repeat(100);
const redis = new Redis(url);
const bullmq = library === "bullmq" && require("bullmq");
const connection = { url };
const nodeRedis = { url, socket: { connectTimeout: TIMEOUT_MS }, commandOptions: { timeout: TIMEOUT_MS } };

function fail(error) {
  console.error(error);
  process.exit(1);
}

function* batches() {
  for (let start = 0; start < BACKLOG; start += BATCH) yield Array.from({ length: BATCH }, (_, index) => `old-${start + index}`);
}

const openQueue = () => (bullmq ? new bullmq.Queue("jobs", { connection }) : require("bull")("jobs", url)).on("error", fail);
const storedJobs = async () => (await redis.keys(`${PREFIX}old-*`)).length;

/** Runs a worker until `isDone`, and returns the id of each attempt. */
async function work(isDone) {
  const attempts = [];
  const attempt = async ({ id, data }) => {
    attempts.push(id);
    if (data.fails) throw new Error("planned");
  };
  const worker = bullmq ? new bullmq.Worker("jobs", attempt, { connection }).on("error", fail) : openQueue();
  if (!bullmq) worker.process("job", attempt);
  worker.on("failed", (_, error) => error.message === "planned" || fail(error));
  while (!(await isDone(attempts))) await sleep(100);
  await worker.close();
  return attempts;
}

/** Brings one real job into `state`, and replaces it with a backlog of copies. */
async function fill(queue, state) {
  const job = await queue.add("job", { payload, fails: state === "failed" }, { delay: state === "delayed" ? 1000 : 0 });
  if (state === "completed" || state === "failed") await work((attempts) => attempts.length);
  equal(await job.getState(), state);
  const fields = await redis.hgetall(PREFIX + job.id);
  const score = await redis.zscore(PREFIX + state, job.id);
  await job.remove();
  for (const ids of batches()) {
    await Promise.all(ids.map((id) => redis.hset(PREFIX + id, fields)));
    await (state === "waiting" ? redis.lpush(`${PREFIX}wait`, ids) : redis.zadd(PREFIX + state, ids.flatMap((id) => [score, id])));
  }
  equal(await queue.getJobCountByTypes(state), BACKLOG);
}

async function checkEmptyAndUsable(queue) {
  equal(await storedJobs(), 0);
  const job = await queue.add("job", { payload });
  equal(await work((attempts) => attempts.length), [job.id]);
  equal([await queue.getCompletedCount(), await queue.count()], [1, 0]);
}

const queueCases = {
  async removeOnComplete(queue) {
    await fill(queue, "completed");
    const ids = ["a", "b", "c"];
    for (const jobId of ids) await queue.add("job", { payload }, { jobId, removeOnComplete: 100, attempts: 3 });
    equal(await work((attempts) => attempts.length >= ids.length), ids);
    equal([await queue.getCompletedCount(), await queue.getFailedCount(), await storedJobs()], [100, 0, 97]);
  },

  async drain(queue) {
    await fill(queue, "waiting");
    await (bullmq ? queue.drain() : queue.empty());
    await checkEmptyAndUsable(queue);
  },

  async clean(queue) {
    await fill(queue, "completed");
    equal((await (bullmq ? queue.clean(0, 0) : queue.clean(0))).length, BACKLOG);
    await checkEmptyAndUsable(queue);
  },

  async retryJobs(queue) {
    await fill(queue, "failed");
    await queue.retryJobs();
    equal([await queue.getFailedCount(), await queue.getWaitingCount()], [0, BACKLOG]);
    await queue.obliterate();
    await checkEmptyAndUsable(queue);
  },

  async catchUp(queue) {
    await fill(queue, "delayed");
    const attempts = await work(async ({ length }) => length && (await queue.getDelayedCount()) === 0);
    equal(await queue.getCompletedCount(), attempts.length);
    equal(await queue.getJobCountByTypes("waiting", "active"), BACKLOG - attempts.length);
  },
};

const cacheCases = {
  async keyv() {
    const [Keyv, KeyvRedis] = [require("keyv").default, require("@keyv/redis").default];
    const [cache, other] = ["cache", "other"].map((namespace) => new Keyv(new KeyvRedis(nodeRedis), { namespace, throwOnErrors: true }));
    await other.set("kept", payload);
    for (const keys of batches()) await cache.setMany(keys.map((key) => ({ key, value: payload, ttl: HOUR_MS })));
    equal(await redis.dbsize(), BACKLOG + 1);
    await cache.clear();
    equal([await redis.dbsize(), await other.get("kept")], [1, payload]);
  },

  async sessions() {
    const { RedisStore } = require("connect-redis");
    const store = new RedisStore({ client: await require("redis").createClient(nodeRedis).connect() });
    for (const ids of batches()) await Promise.all(ids.map((id) => store.set(id, { payload })));
    equal((await store.all()).length, BACKLOG);
    await store.clear();
    equal(await redis.dbsize(), 0);
  },

  async typeorm() {
    const { DataSource } = require("typeorm");
    const { queryResultCache: cache } = await new DataSource({ type: "sqljs", cache: { type: "redis", options: nodeRedis } }).initialize();
    const store = (identifier) => cache.storeInCache({ identifier, duration: HOUR_MS, result: payload });
    for (const ids of batches()) await Promise.all(ids.map(store));
    equal(await redis.dbsize(), BACKLOG);
    await cache.clear();
    equal(await redis.dbsize(), 0);
  },
};
(call ? queueCases[call](openQueue()) : cacheCases[library]()).then(() => process.exit(), fail);
