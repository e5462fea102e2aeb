package tests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

func errorOf[T any](_ T, err error) error { return err }

func TestInvalidArgumentsSendNothing(t *testing.T) {
	ctx := testContext(t)
	service := newProxy(t)
	client := connectTo(t, service.URL, "acme")
	text := kvfleet.Text("x")

	for name, err := range map[string]error{
		"an option of another call":  errorOf(client.Delete(ctx, "a", kvfleet.WithTTL(time.Hour))),
		"an idempotency key for Put": errorOf(client.Put(ctx, "a", text, kvfleet.WithIdempotencyKey("k"))),
		"an empty idempotency key":   errorOf(client.Add(ctx, "a", 1, kvfleet.WithIdempotencyKey(""))),
		"two conditions":             errorOf(client.Put(ctx, "a", text, kvfleet.IfExists(), kvfleet.IfAbsent())),
		"binary text":                errorOf(client.Create(ctx, "a", kvfleet.Text("\xff"))),
		"a binary key":               errorOf(client.Batch(ctx, []kvfleet.Op{kvfleet.OpDelete("\xff")})),
		"a binary element":           errorOf(client.Push(ctx, "a", []string{"\xff"})),
		"bytes as JSON":              errorOf(client.Put(ctx, "a", kvfleet.JSON([]byte("{}")))),
		"a channel as JSON":          errorOf(client.Put(ctx, "a", kvfleet.JSON(make(chan int)))),
		"text as a merge patch":      errorOf(client.Patch(ctx, "a", kvfleet.WithMergePatch(`{"a":1}`))),
		"a lock without expiry":      errorOf(client.Lock(ctx, "a", kvfleet.WithTTL(0))),
		"no tenant in the endpoint":  errorOf(kvfleet.New(service.URL, kvfleet.WithToken("t"))),
	} {
		if !errors.Is(err, kvfleet.ErrInvalidArgument) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	expect(t, len(service.requests), 0)
}

func TestWritesKeepKindsAndBytes(t *testing.T) {
	ctx := testContext(t)
	client := connect(t)
	key := t.Name()

	const document = " {\"a\": \"<b>\"}\n"
	must(client.Put(ctx, key, kvfleet.JSON(json.RawMessage(document))))
	expect(t, string(must(client.Get(ctx, key)).Value), document)
	expect(t, string(must(client.Update(ctx, key, kvfleet.JSON(nil), kvfleet.IfExists())).Record.Value), "null")

	must(client.Put(ctx, key, kvfleet.Text("5"), kvfleet.WithKind(kvfleet.KindCounter)))
	must(client.Update(ctx, key, kvfleet.Text("7")))
	expect(t, must(client.Add(ctx, key, 1, kvfleet.IfExists())).Value, 8)

	must(client.Batch(ctx, []kvfleet.Op{kvfleet.OpPut(key, kvfleet.Text("")), kvfleet.OpPut(key+"/bytes", kvfleet.Bytes(nil))}))
	for _, record := range must(client.GetMany(ctx, []string{key, key + "/bytes"})).Records {
		expect(t, record.Value != nil && len(record.Value) == 0, true)
	}

	expectError(t, errorOf(client.Put(ctx, key+"/absent", kvfleet.Text("x"), kvfleet.IfExists())), kvfleet.ErrPreconditionFailed)
	expectError(t, errorOf(client.Delete(ctx, "")), kvfleet.Code("invalid-key"))
	expectError(t, errorOf(connectTo(t, setup.Members[0], "team").Get(ctx, key)), kvfleet.ErrNotFound)
}

func TestInitialRecordsJoinTheFeedWithoutGapOrDuplicate(t *testing.T) {
	ctx := testContext(t)
	client := connect(t)
	key := func(number int) string { return fmt.Sprintf("%s/%03d", t.Name(), number) }

	var puts []kvfleet.Op
	for number := range 150 {
		puts = append(puts, kvfleet.OpPut(key(number), kvfleet.Text("old")))
	}
	must(client.Batch(ctx, puts))

	scanned := 0
	for record, err := range client.Scan(ctx, t.Name()) {
		expect(t, must(record, err).Key, key(scanned))
		scanned++
	}
	expect(t, scanned, 150)

	// The second page sees the write of key 149. The first page has missed that of key 0.
	next := pull(t, client.Changes(ctx, t.Name(), kvfleet.WithInitial()))
	expect(t, must(next()).Key, key(0))
	must(client.Put(ctx, key(149), kvfleet.Text("new")))
	last := must(client.Put(ctx, key(0), kvfleet.Text("new")))
	for number := 1; number < 149; number++ {
		expect(t, must(next()).Key, key(number))
	}
	expect(t, string(must(next()).Record.Value), "new")

	synced := must(next())
	expect(t, synced.Type, kvfleet.ChangeSynced)
	expect(t, synced.Resume, 0)
	expect(t, must(next()).Resume, last.Revision)
}

func TestLostResponseIsRetriedOnlyWithAnIdempotencyKey(t *testing.T) {
	ctx := testContext(t)
	service := newProxy(t)
	client := connectTo(t, service.URL, "acme")

	service.inject(once(http.MethodPost, loseResponse))
	expect(t, must(client.Add(ctx, t.Name(), 1)).Value, 1)
	expect(t, service.count(http.MethodPost), 2)

	service.inject(once(http.MethodPut, loseResponse))
	expectError(t, errorOf(client.Put(ctx, t.Name(), kvfleet.Text("x"))), kvfleet.ErrOutcomeUnknown)
	expect(t, service.count(http.MethodPut), 1)

	service.inject(once(http.MethodGet, badGateway))
	expect(t, string(must(client.Get(ctx, t.Name())).Value), "x")

	service.inject(once(http.MethodGet, badGateway))
	withoutRetries := connectTo(t, service.URL, "acme", kvfleet.WithRetries(0))
	expectError(t, errorOf(withoutRetries.Get(ctx, t.Name())), kvfleet.ErrUnexpectedResponse)
}

func TestOutcomeStaysUnknownWhenLaterAttemptsCannotConnect(t *testing.T) {
	ctx := testContext(t)
	service := newProxy(t)
	client := connectTo(t, service.URL, "acme", kvfleet.WithRetries(2*time.Second))

	service.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		service.Listener.Close()
		loseResponse(w, r, forward)
	})
	expectError(t, errorOf(client.Add(ctx, t.Name(), 1)), kvfleet.ErrOutcomeUnknown)

	err := errorOf(client.Put(ctx, t.Name(), kvfleet.Text("x")))
	expectError(t, err, kvfleet.ErrUnreachable)
	expect(t, errors.Is(err, kvfleet.ErrOutcomeUnknown), false)
}

func TestOutcomeIsUnknownWhenTheCopyOfNetHTTPIsRefused(t *testing.T) {
	for name, refuse := range map[string]fault{
		"rate limit": func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
			w.Header().Set("Retry-After", "3600")
			http.Error(w, "slow down", http.StatusTooManyRequests)
		},
		"parameter": func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			r.URL.RawQuery = "ack=none"
			forward.ServeHTTP(w, r)
		},
		"token": func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			r.Header.Del("Authorization")
			forward.ServeHTTP(w, r)
		},
	} {
		for _, window := range []time.Duration{0, timeout} {
			t.Run(fmt.Sprint(name, " ", window), func(t *testing.T) {
				ctx := testContext(t)
				service := newProxy(t)
				client := connectTo(t, service.URL, "acme", kvfleet.WithRetries(window))
				// net/http resends a request only on a connection that it has used before.
				must(client.Add(ctx, t.Name(), 1))

				service.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
					service.inject(refuse)
					loseResponse(w, r, forward)
				})
				err := errorOf(client.Add(ctx, t.Name(), 1, kvfleet.WithIdempotencyKey(t.Name())))
				expect(t, service.count(http.MethodPost), 3)
				expect(t, string(must(connect(t).Get(ctx, t.Name())).Value), "2")
				expectError(t, err, kvfleet.ErrOutcomeUnknown)

				err = errorOf(client.Add(ctx, t.Name(), 1, kvfleet.WithIdempotencyKey(t.Name()+"/refused")))
				expect(t, err != nil && !errors.Is(err, kvfleet.ErrOutcomeUnknown), true)
			})
		}
	}
}

func TestCloseEndsCallsAndGoroutines(t *testing.T) {
	ctx := testContext(t)
	client := connect(t)
	lock := must(client.Lock(ctx, t.Name()))

	ended := make(chan error)
	go func() { ended <- errorOf(client.Lock(ctx, t.Name())) }()
	go func() {
		for _, err := range client.Changes(ctx, t.Name()+"/") {
			ended <- err
		}
	}()
	eventually(t, "the waiter", func() bool { return goroutinesIn("waitForTurn") })
	check(client.Close())

	expect(t, lock.Held(), false)
	expectError(t, context.Cause(lock.Context()), kvfleet.ErrLockLost)
	expectError(t, <-ended, kvfleet.ErrClosed)
	expectError(t, <-ended, kvfleet.ErrClosed)
	expectError(t, errorOf(client.Get(ctx, "a")), kvfleet.ErrClosed)
	eventually(t, "the end of all goroutines", func() bool { return !goroutinesIn("clients/go.") && !goroutinesIn("persistConn") })
}
