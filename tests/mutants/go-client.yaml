name: the-go-lock-outlives-its-ttl
proves: a Go holder that is cut off loses its lock before another can take it
file: clients/go/lock_record.go
find: "return c.ttl / 5 * 4"
replace: "return c.ttl * 4"
check: [dev/pytest, clients/go/tests/test_go.py, -k, watch_and_lock]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: the-go-client-repeats-an-ambiguous-put
proves: the Go client sends every retried write with an idempotency key
file: clients/go/retry.go
find: '&& r.isWrite && r.header.Get(idempotencyHeader) == "" {'
replace: '&& r.isWrite && r.method != http.MethodPut && r.header.Get(idempotencyHeader) == "" {'
check: [dev/pytest, clients/go/tests/test_go.py, -k, watch_and_lock]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: the-go-client-ignores-a-resent-write
proves: the Go client reports an unknown outcome if net/http resends a write, and the copy is refused
file: clients/go/attempt.go
find: "connections.Load() > 1 &&"
replace: "connections.Load() > 2 &&"
check: [dev/pytest, clients/go/tests/test_go.py, -k, watch_and_lock]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: the-go-lock-aborts-its-cancelled-create
proves: a cancelled acquisition in Go waits for its write before it removes the record
file: clients/go/lock_record.go
find: "c.client.attempt(context.WithoutCancel(ctx), r,"
replace: "c.client.attempt(ctx, r,"
check: [dev/pytest, clients/go/tests/test_go.py, -k, watch_and_lock]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: the-go-mirror-accepts-a-lagging-member
proves: a Go mirror publishes no state that lacks a write from before its stream
file: clients/go/stream.go
find: "next.Revision < current {"
replace: "next.Revision < min(current, 0) {"
check: [dev/pytest, clients/go/tests/test_go.py, -k, watch_and_lock]
prepare: [[dev/cargo, build, --bin, kvnode]]
