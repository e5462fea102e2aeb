"""The part that the Python applications share. ../application.py describes the actions and settings."""

import json
import os
import sys

URL = os.environ["REDIS_URL"]
SETTINGS = json.loads(os.environ["QUEUE_SETTINGS"])
PAYLOAD = SETTINGS["payload"]
TIMEOUT = 90
ATTEMPTS = os.open(SETTINGS["attempts_file"], os.O_WRONLY | os.O_APPEND)


def attempt(name, payload, remaining_failures):
    assert payload == PAYLOAD
    os.write(ATTEMPTS, f"{name}\n".encode())
    if remaining_failures > 0:
        raise ValueError("planned failure")


def main(*actions):
    action = {one.__name__: one for one in actions}[sys.argv[1]]
    if action.__name__ == "enqueue":
        for line in sys.stdin:
            action(jobs := json.loads(line))
            print(len(jobs), flush=True)
    else:
        print(json.dumps(action()))
