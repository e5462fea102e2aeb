"""A Dramatiq application."""

import logging
import signal

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.middleware import CurrentMessage
from protocol import PAYLOAD, SETTINGS, TIMEOUT, URL, attempt, main

logging.basicConfig()
broker = RedisBroker(url=f"{URL}?socket_timeout={TIMEOUT}&socket_connect_timeout={TIMEOUT}")
broker.add_middleware(CurrentMessage())
dramatiq.set_broker(broker)


@dramatiq.actor(max_retries=1, min_backoff=100)
def job(name, failures, payload):
    attempt(name, payload, failures - CurrentMessage.get_current_message().options.get("retries", 0))


def enqueue(jobs):
    for name, delay, failures in jobs:
        job.send_with_options(args=(name, failures, PAYLOAD), delay=int(1000 * delay) or None)


def work():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    broker.emit_after("process_boot")
    worker = dramatiq.Worker(broker, worker_threads=SETTINGS["concurrency"])
    worker.start()
    signal.sigwait([signal.SIGTERM])
    worker.stop()


def inspect():
    """Dramatiq reports only the size of a queue. Dashboards read the rest from its keys."""
    scheduled = len(dict(broker.client.hscan_iter("dramatiq:default.DQ.msgs")))
    return {
        "waiting": broker.do_qsize("default") - scheduled,
        "scheduled": scheduled,
        "failed": broker.client.zcard("dramatiq:default.XQ"),
    }


main(enqueue, work, inspect)
