package tests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"sync"
	"sync/atomic"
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
	own := endpoint(service.URL, "acme")

	for name, err := range map[string]error{
		"an option of another call":      errorOf(client.Delete(ctx, "a", kvfleet.WithTTL(time.Hour))),
		"a fence outside a lock":         errorOf(client.Batch(ctx, nil, kvfleet.If(kvfleet.LockHeld(ctx)))),
		"an empty idempotency key":       errorOf(client.Add(ctx, "a", 1, kvfleet.WithIdempotencyKey(""))),
		"two conditions":                 errorOf(client.Put(ctx, "a", text, kvfleet.IfExists(), kvfleet.IfAbsent())),
		"binary text":                    errorOf(client.Create(ctx, "a", kvfleet.Text("\xff"))),
		"a binary key":                   errorOf(client.Batch(ctx, []kvfleet.Op{kvfleet.OpDelete("\xff")})),
		"a binary element":               errorOf(client.Push(ctx, "a", []string{"\xff"})),
		"bytes as JSON":                  errorOf(client.Put(ctx, "a", kvfleet.JSON([]byte("{}")))),
		"a channel as JSON":              errorOf(client.Put(ctx, "a", kvfleet.JSON(make(chan int)))),
		"text as a merge patch":          errorOf(client.Patch(ctx, "a", kvfleet.WithMergePatch(`{"a":1}`))),
		"a lock without expiry":          errorOf(client.Lock(ctx, "a", kvfleet.WithTTL(0))),
		"no tenant in the endpoint":      errorOf(kvfleet.New(service.URL, kvfleet.WithToken("t"))),
		"no endpoint":                    errorOf(kvfleet.FromEndpoints(nil, kvfleet.WithToken("t"))),
		"endpoints of two tenants":       errorOf(kvfleet.FromEndpoints([]string{own, endpoint(service.URL, "team")}, kvfleet.WithToken("t"))),
		"endpoints with and without TLS": errorOf(kvfleet.FromEndpoints([]string{"https" + own[4:], own}, kvfleet.WithToken("t"))),
	} {
		if !errors.Is(err, kvfleet.ErrInvalidArgument) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	expect(t, len(service.requests), 0)
}

func expectMessage(t *testing.T, err error, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(fmt.Sprint(err)) {
		t.Fatalf("got the error %v, want a match of %s", err, pattern)
	}
}

func TestErrorsNameTheEndpoint(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	service := newProxy(t)

	_, err := kvfleet.FromEndpoints([]string{endpoint(service.URL, "acme"), endpoint(service.URL, "team")})
	expectMessage(t, err, "tenants/acme.*tenants/team")
	expectMessage(t, errorOf(connectTo(t, service.URL+"/wrong", "acme").Get(ctx, "a")), service.URL+"/wrong.*route-not-found")

	service.inject(func(_ http.ResponseWriter, r *http.Request, _ http.Handler) { <-r.Context().Done() })
	client := connectTo(t, service.URL, "acme", kvfleet.WithRetries(123*time.Millisecond))
	expectMessage(t, errorOf(client.Get(ctx, "a")), service.URL+`/api/v1 was silent for 1(\.1)?s`)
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

func TestScanReadsAllPages(t *testing.T) {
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
}

func TestRetriesAreOnUnlessDisabled(t *testing.T) {
	ctx := testContext(t)
	service := newProxy(t)
	client := must(kvfleet.New(endpoint(service.URL, "acme"), kvfleet.WithToken(setup.Tokens["acme"])))
	defer client.Close()

	service.inject(once(http.MethodPut, loseResponse))
	expect(t, must(client.Put(ctx, t.Name(), kvfleet.Text("x"))).Created, true)
	service.inject(once(http.MethodGet, badGateway))
	expect(t, string(must(client.Get(ctx, t.Name())).Value), "x")

	withoutRetries := connectTo(t, service.URL, "acme", kvfleet.WithRetries(0))
	service.inject(once(http.MethodGet, badGateway))
	expectError(t, errorOf(withoutRetries.Get(ctx, t.Name())), kvfleet.ErrUnexpectedResponse)
	service.inject(once(http.MethodPut, loseResponse))
	expectError(t, errorOf(withoutRetries.Put(ctx, t.Name(), kvfleet.Text("y"))), kvfleet.ErrOutcomeUnknown)
}

func TestClientLeavesAMemberWithoutALeaderOnlyAfterAnElection(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	first := newProxy(t)
	second := newProxy(t)
	endpoints := []string{endpoint(first.URL, "acme"), endpoint(second.URL, "acme")}
	client := must(kvfleet.FromEndpoints(endpoints, kvfleet.WithToken(setup.Tokens["acme"])))
	defer client.Close()
	noLeader := func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		http.Error(w, `{"status":503,"code":"no-leader","retryable":true}`, http.StatusServiceUnavailable)
	}

	first.inject(once(http.MethodPost, noLeader))
	must(client.Add(ctx, t.Name(), 1))
	expect(t, second.count(http.MethodPost), 0)

	first.inject(noLeader)
	expect(t, must(client.Add(ctx, t.Name(), 1)).Value, 2)
}

func TestClientLeavesAMemberThatCannotServe(t *testing.T) {
	for _, code := range []string{"quarantined", "draining", "too-stale", "deadline-exceeded"} {
		t.Run(code, func(t *testing.T) {
			t.Parallel()
			first := newProxy(t)
			first.inject(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
				http.Error(w, fmt.Sprintf(`{"status":503,"code":%q,"retryable":true}`, code), http.StatusServiceUnavailable)
			})
			endpoints := []string{endpoint(first.URL, "acme"), endpoint(setup.Members[0], "acme")}
			client := must(kvfleet.FromEndpoints(endpoints, kvfleet.WithToken(setup.Tokens["acme"])))
			defer client.Close()

			must(client.Add(testContext(t), t.Name(), 1))
			expect(t, first.count(http.MethodPost) > 1, code == "deadline-exceeded")
		})
	}
}

func TestVerdictIsHiddenIfTheLostAttemptCannotBeRevoked(t *testing.T) {
	ctx := testContext(t)
	service := newProxy(t)
	client := connectTo(t, service.URL, "acme")
	must(client.Put(ctx, t.Name(), kvfleet.Text("x")))

	for _, opts := range [][]kvfleet.Option{nil, {kvfleet.WithIdempotencyKey(t.Name())}} {
		service.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			if opts == nil {
				service.inject(once(http.MethodPost, badGateway))
			} else {
				service.inject(nil)
			}
			loseResponse(w, r, forward)
		})
		err := errorOf(client.Put(ctx, t.Name(), kvfleet.Text("y"), append(opts, kvfleet.IfAbsent())...))
		expectError(t, err, kvfleet.ErrOutcomeUnknown)
		expect(t, errors.Is(err, kvfleet.ErrPreconditionFailed), false)
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestWritesShareFewIdempotencyKeys(t *testing.T) {
	ctx := testContext(t)
	var keys sync.Map
	var distinct atomic.Int32
	client := connectTo(t, setup.Members[0], "acme", kvfleet.WithTransport(func(base *http.Transport) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			if _, isKnown := keys.LoadOrStore(r.Header.Get("Idempotency-Key"), nil); !isKnown {
				distinct.Add(1)
			}
			return base.RoundTrip(r)
		})
	}))

	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for range 10 {
				must(client.Add(ctx, t.Name(), 1))
			}
		})
	}
	writers.Wait()

	expect(t, distinct.Load() >= 1 && distinct.Load() <= 4, true)
	expect(t, must(client.Add(ctx, t.Name(), 0)).Value, 40)
}

func TestSlowBodyIsLimitedByItsProgress(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	const value = "twenty-five bytes of text"
	must(connect(t).Put(ctx, t.Name(), kvfleet.Text(value)))

	// The whole response takes longer than an attempt may be silent.
	service := newProxy(t)
	service.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		recorded := httptest.NewRecorder()
		forward.ServeHTTP(recorded, r)
		w.Header().Set("ETag", recorded.Header().Get("ETag"))
		for range recorded.Body.Len() {
			time.Sleep(100 * time.Millisecond)
			io.CopyN(w, recorded.Body, 1)
			http.NewResponseController(w).Flush()
		}
	})
	client := connectTo(t, service.URL, "acme", kvfleet.WithTimeout(time.Second))
	expect(t, string(must(client.Get(ctx, t.Name())).Value), value)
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

	mirror := must(client.Mirror(ctx, t.Name()+"/"))
	next := pull(t, mirror.States(ctx))
	must(next())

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
	expectError(t, errorOf(next()), kvfleet.ErrClosed)
	expect(t, errorOf(next()).Error(), "the iteration has ended")
	eventually(t, "the end of all goroutines", func() bool { return !goroutinesIn("clients/go.") && !goroutinesIn("persistConn") })
}
