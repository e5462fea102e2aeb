"""`python jobs.py arq` runs a producer and a worker of arq, with the server in REDIS_URL."""

import asyncio
import os
from dataclasses import replace

from arq import Retry, Worker, create_pool
from arq.connections import RedisSettings

TIMEOUT = 90
BACKLOG = 200


async def double(context, number, failures=0):
    if context["job_try"] <= failures:
        raise Retry(defer=0.1)
    return 2 * number


async def main():
    settings = replace(RedisSettings.from_dsn(os.environ["REDIS_URL"]), conn_timeout=TIMEOUT)
    pool = await create_pool(settings)
    jobs = [await pool.enqueue_job("double", number) for number in range(BACKLOG)]
    jobs += [await pool.enqueue_job("double", BACKLOG, _defer_by=1), await pool.enqueue_job("double", BACKLOG + 1, failures=1)]
    broken = await pool.enqueue_job("double", None, _job_id="unique")
    assert await pool.enqueue_job("double", 1, _job_id="unique") is None
    assert len(await pool.queued_jobs()) == len(jobs) + 1

    worker = Worker([double], redis_settings=settings, burst=True, poll_delay=0.05)
    await worker.main()
    assert [await job.result(TIMEOUT) for job in jobs] == [2 * number for number in range(len(jobs))]
    assert isinstance((await broken.result_info()).result, TypeError)
    assert (worker.jobs_complete, worker.jobs_retried, worker.jobs_failed, await pool.queued_jobs()) == (len(jobs), 1, 1, [])
    await worker.close()
    await pool.aclose()


asyncio.run(main())
