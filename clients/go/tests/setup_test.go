// Package tests tests the client from outside, against the members that test_go.py starts.
package tests

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

// timeout is the limit of any wait. It allows for an overloaded machine.
const timeout = 90 * time.Second

// setup is the content of the file in KVFLEET_TEST_SETUP.
var setup struct {
	// Members has the URLs of the data ports.
	Members []string
	// Tokens has a token for each TENANT and TENANT.GRANT.
	Tokens    map[string]string
	Scenarios []scenario
	// Proxies has the URLs of fault_proxy.py, as proxy and dead.
	Proxies map[string]string
	// Batches is the least number of writes in TestFailover.
	Batches int64
	// Certs is the first member's TLS directory, and OtherCerts is that of another cluster.
	Certs, OtherCerts string
}

func TestMain(m *testing.M) {
	text, err := os.ReadFile(os.Getenv("KVFLEET_TEST_SETUP"))
	if err == nil {
		err = decodeExactly(text, &setup)
	}
	if err != nil {
		fmt.Println("these tests need members, so run them with `make test-clients`:", err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// decodeExactly keeps all digits of numbers, and rejects unknown fields.
func decodeExactly(text []byte, target any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	decoder.DisallowUnknownFields()
	return decoder.Decode(target)
}

// must panics on an error, which fails the test with the caller's stack.
func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func expect[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %.200v, want %.200v", fmt.Sprint(got), fmt.Sprint(want))
	}
}

func expectError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v, want %v", got, want)
	}
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(timeout); !condition(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("timed out waiting for", what)
		}
	}
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*timeout)
	t.Cleanup(cancel)
	return ctx
}

func endpoint(server, tenant string) string {
	return server + "/api/v1/tenants/" + tenant
}

func connectTo(t *testing.T, server, tenant string, opts ...kvfleet.ClientOption) *kvfleet.Client {
	defaults := []kvfleet.ClientOption{kvfleet.WithToken(setup.Tokens[tenant]), kvfleet.WithRetries(timeout)}
	client := must(kvfleet.New(endpoint(server, tenant), append(defaults, opts...)...))
	t.Cleanup(func() { client.Close() })
	return client
}

func connect(t *testing.T) *kvfleet.Client {
	return connectTo(t, setup.Members[0], "acme")
}

// pull returns a function that waits for the next element of an iterator.
func pull[T any](t *testing.T, sequence iter.Seq2[T, error]) func() (T, error) {
	next, stop := iter.Pull2(sequence)
	t.Cleanup(stop)
	return func() (T, error) {
		value, err, ok := next()
		if !ok {
			err = errors.New("the iteration has ended")
		}
		return value, err
	}
}

// goroutinesIn reports whether a goroutine has this text in its stack.
func goroutinesIn(text string) bool {
	var stacks strings.Builder
	check(pprof.Lookup("goroutine").WriteTo(&stacks, 2))
	return strings.Contains(stacks.String(), text)
}

// logLines receives the messages of a client.
type logLines chan string

func newLog() (logLines, kvfleet.ClientOption) {
	lines := make(logLines, 1000)
	return lines, kvfleet.WithLogger(slog.New(slog.NewTextHandler(lines, nil)))
}

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func (l logLines) await(t *testing.T, text string) {
	t.Helper()
	eventually(t, "a message with "+text, func() bool { return len(l) > 0 && strings.Contains(<-l, text) })
}

// A fault handles a request in place of the member. forward passes it on.
type fault func(w http.ResponseWriter, r *http.Request, forward http.Handler)

// proxy spreads requests over the members like a Service, and injects faults.
type proxy struct {
	*httptest.Server
	fault atomic.Pointer[fault]

	mu       sync.Mutex
	requests map[string]int
}

func newProxy(t *testing.T) *proxy {
	var turn atomic.Uint64
	forward := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(must(url.Parse(setup.Members[turn.Add(1)%uint64(len(setup.Members))])))
		},
		Transport:    &http.Transport{DisableKeepAlives: true},
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}

	p := &proxy{requests: map[string]int{}}
	p.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		p.requests[r.Method]++
		p.mu.Unlock()

		if inject := p.fault.Load(); inject != nil && *inject != nil {
			(*inject)(w, r, forward)
		} else {
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(p.Close)
	return p
}

func (p *proxy) inject(f fault) { p.fault.Store(&f) }

// cut breaks the open connections, and rejects all requests until the next inject.
func (p *proxy) cut() {
	p.inject(badGateway)
	p.CloseClientConnections()
}

func (p *proxy) count(method string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requests[method]
}

// once applies a fault to the next request with this method.
func once(method string, f fault) fault {
	var done atomic.Bool
	return func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.Method == method && !done.Swap(true) {
			f(w, r, forward)
		} else {
			forward.ServeHTTP(w, r)
		}
	}
}

// cutStream ends a stream after its first event.
func cutStream(w http.ResponseWriter, r *http.Request, forward http.Handler) {
	forward.ServeHTTP(firstLine{w}, r)
}

type firstLine struct{ http.ResponseWriter }

func (w firstLine) Write(data []byte) (int, error) {
	line, _, _ := bytes.Cut(data, []byte("\n"))
	fmt.Fprintf(w.ResponseWriter, "%s\n", line)
	http.NewResponseController(w.ResponseWriter).Flush()
	panic(http.ErrAbortHandler)
}

func loseResponse(_ http.ResponseWriter, r *http.Request, forward http.Handler) {
	forward.ServeHTTP(httptest.NewRecorder(), r)
	panic(http.ErrAbortHandler)
}

func badGateway(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
	http.Error(w, "no upstream", http.StatusBadGateway)
}
