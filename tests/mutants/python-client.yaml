name: python-lock-deletes-its-successor
proves: the Python lock releases only its own record
file: clients/python/src/kvfleet/lock.py
find: "delete(self._key, if_revision=revision)"
replace: "delete(self._key)"
prepare: [[make, build]]
check: [dev/pytest, clients/tests/test_lock.py, -x, -k, leaves_its_successor]
---
name: python-lock-counts-from-the-response
proves: the Python lock counts its TTL from when the write was sent
file: clients/python/src/kvfleet/lock.py
find: "candidate.sent_at = now\n            return revision"
replace: "candidate.sent_at = time.monotonic()\n            return revision"
prepare: [[make, build]]
check: [dev/pytest, clients/tests/test_lock.py, -x, -k, 80_percent]
---
name: python-child-uses-the-connections-of-its-parent
proves: a forked child of a Python program opens its own connections
file: clients/python/src/kvfleet/forks.py
find: "        pid = os.getpid()"
replace: "        pid = next(iter(self._values))"
prepare: [[make, build]]
check: [dev/pytest, clients/tests/test_fork.py, -x, -k, own_connection and blocking]
---
name: python-child-holds-the-lock-of-its-parent
proves: a forked child neither holds nor releases a Python lock of its parent
file: clients/python/src/kvfleet/lock.py
find: "self._fencing_number is not None and self._pid != os.getpid()"
replace: "False"
prepare: [[make, build]]
check: [dev/pytest, clients/tests/test_fork.py, -x, -k, neither_holds and blocking]
---
name: python-child-refreshes-the-session-of-its-parent
proves: only the process that has logged in uses the refresh token
file: clients/python/src/kvfleet/session.py
find: "if self._pid != os.getpid():"
replace: "if False:"
prepare: [[make, build]]
check: [dev/pytest, clients/tests/test_fork.py, -x, -k, only_the_parent_refreshes]
---
name: python-lock-block-hides-a-loss
proves: the block of a Python lock raises if the lock was lost
file: clients/python/src/kvfleet/lock.py
find: "raise LockLost(message)"
replace: "return"
prepare: [[make, build]]
check: [dev/pytest, clients/tests/test_lock.py, -x, -k, only_the_release_notices]
---
name: python-revocation-counts-as-a-read
proves: a repeatable write of the Python client has an unknown outcome if its response is lost
file: clients/python/src/kvfleet/connection.py
find: 'if is_read or request.method == "GET":'
replace: 'if is_read or is_repeatable or request.method == "GET":'
prepare: [[make, build]]
check: [dev/pytest, clients/tests/test_both_clients.py, -x, -k, only_a_write_without_a_response]
---
name: python-writes-share-a-sequence
proves: the member does not take a new write of the Python client for a retry
file: clients/python/src/kvfleet/slots.py
find: "        slot.sequence += 1"
replace: "        slot.sequence = 1"
prepare: [[make, build]]
check: [dev/pytest, clients/tests/test_fork.py, -x, -k, own_idempotency_keys and blocking]
---
name: python-mirror-keeps-half-a-write
proves: the Python mirror discards the changes of a stream that broke before its bookmark
file: clients/python/src/kvfleet/mirror.py
find: "self._received._recent | self._pending)\n        self._pending = {}"
replace: "self._received._recent | self._pending)\n            self._pending = {}"
prepare: [[make, build]]
check: [dev/pytest, clients/tests/test_mirror.py, -x, -k, half_a_write]
---
name: python-aiohttp-repeats-a-write
proves: the asynchronous Python client sends a write only once if retries are disabled
file: clients/python/src/kvfleet/pools/asynchronous.py
find: "middlewares=[_send_once]"
replace: "middlewares=[]"
prepare: [[make, build]]
check: [dev/pytest, clients/tests/test_faults.py, -x, -k, never_repeats and asyncio]
---
name: python-reports-a-verdict-without-revoking
proves: a write that the Python client reports as not applied cannot be applied later
file: clients/python/src/kvfleet/transport.py
find: "error.is_verdict() and await _revoke(runtime, request, auth)"
replace: "error.is_verdict()"
prepare: [[make, build]]
check: [dev/pytest, clients/tests/test_faults.py, -x, -k, applied and later and blocking]
