"""Learns the revisions that the model cannot predict: pages take revisions when they are written, and again when they are reaped."""

from collections import deque

from harness.programs import wait_for
from model.target import Target
from model.thresholds import NAMED


class FeedRevisions:
    def __init__(self, target: Target) -> None:
        self.target = target
        self.unused: deque[dict] = deque()

    def __call__(self, key: str, since: int) -> int:
        """Returns the revision of the tenant's next change, which must be to `key`."""
        if not self.unused:
            parameters = {"since": since, "limit": NAMED["MAX_PAGE_ITEMS"], "timeout": "1s"}
            self.unused.extend(wait_for(f"a change to {key}", lambda: self.target.read("changes", params=parameters).json()["changes"]))
        event = self.unused.popleft()
        assert event["key"] == key, (event["key"], key)
        assert event["revision"] > since, (key, event["revision"], since)
        return event["revision"]
