// `node bull_app.cjs bull|bullmq ACTION` is an application of either library. ../application.py describes the actions and settings.
const { strictEqual: equal } = require("node:assert");
const { once } = require("node:events");
const { openSync, writeSync } = require("node:fs");
const { createInterface } = require("node:readline");

const [library, action] = process.argv.slice(2);
const url = process.env.REDIS_URL;
const settings = JSON.parse(process.env.QUEUE_SETTINGS);
const { payload, concurrency } = settings;
const attempts = openSync(settings.attempts_file, "a");
const bullmq = library === "bullmq" && require("bullmq");
const connection = { url };
const openQueue = () => (bullmq ? new bullmq.Queue("jobs", { connection }) : require("bull")("jobs", url)).on("error", console.error);

async function attempt({ id, data, attemptsMade }) {
  equal(data.payload, payload);
  writeSync(attempts, `${id}\n`);
  if (attemptsMade < data.failures) throw new Error("planned failure");
  return id;
}

const actions = {
  async enqueue() {
    const queue = openQueue();
    for await (const line of createInterface({ input: process.stdin })) {
      const jobs = JSON.parse(line).map(([jobId, delay, failures]) => ({
        name: "job",
        data: { failures, payload },
        opts: { jobId, delay: Math.round(1000 * delay), attempts: 2, backoff: 100, ...settings.job_options },
      }));
      console.log((await queue.addBulk(jobs)).length);
    }
  },

  async work() {
    const options = { connection, concurrency, ...settings.worker_options };
    const worker = bullmq ? new bullmq.Worker("jobs", attempt, options).on("error", console.error) : openQueue();
    if (!bullmq) worker.process("job", concurrency, attempt);
    worker.once("ready", () => console.log("worker is ready"));
    await once(process, "SIGTERM");
    await worker.close();
  },

  async pending() {
    console.log(await openQueue().getJobCountByTypes("waiting", "delayed", "active"));
  },

  async inspect() {
    const queue = openQueue();
    const [waiting, completed, failed] = [await queue.getWaiting(), await queue.getCompleted(), await queue.getFailed()];
    if (waiting.length && !settings.workers) equal(await waiting.at(-1).getState(), "waiting");
    if (bullmq && failed.length) {
      const [event] = await once(new bullmq.QueueEvents("jobs", { connection, lastEventId: "0-0" }), "failed");
      equal(event.jobId, failed[0].id);
    }
    const counts = {
      waiting: waiting.length,
      scheduled: (await queue.getDelayed()).length,
      failed: failed.filter((job) => job.failedReason === "planned failure").length,
      completed: completed.filter((job) => job.returnvalue === job.id).length,
      workers: (await queue.getWorkers()).length,
    };
    console.log(JSON.stringify(counts));
  },
};
actions[action]().then(() => process.exit());
