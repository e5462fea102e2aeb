name: the-go-lock-outlives-its-ttl
proves: a Go holder that is cut off loses its lock before another can take it
file: clients/go/lock_acquire.go
find: "return c.ttl / 5 * 4"
replace: "return c.ttl * 4"
check: [dev/pytest, clients/go/tests/test_go.py, -k, watch_and_lock]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: the-go-client-repeats-an-ambiguous-put
proves: the Go client retries a write with an unknown outcome only if it has an idempotency key
file: clients/go/retry.go
find: "failure.Retryable && (acceptsKey || !failure.OutcomeUnknown)"
replace: "failure.Retryable"
check: [dev/pytest, clients/go/tests/test_go.py, -k, watch_and_lock]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: the-go-client-ignores-a-resent-write
proves: the Go client reports an unknown outcome if net/http resends a write, and the copy is refused
file: clients/go/request.go
find: "connections.Load() > 1 &&"
replace: "connections.Load() > 2 &&"
check: [dev/pytest, clients/go/tests/test_go.py, -k, watch_and_lock]
prepare: [[dev/cargo, build, --bin, kvnode]]
