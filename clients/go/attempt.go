package kvfleet

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// defaultServerTimeout applies to a request without KV-Timeout, unless the cluster has another default.
	defaultServerTimeout = 5 * time.Second
	roundTripMargin      = time.Second
	// largeBodyBytes is the size from which an upload counts as progress. net/http sends a smaller body together with its headers.
	largeBodyBytes = 64 << 10
)

// timeouts bound one attempt. The server times out first, so that its response gives the outcome of a write.
type timeouts struct {
	// server is sent as KV-Timeout, unless it is 0.
	server time.Duration
	// silence is the longest time without progress.
	silence time.Duration
}

func (c *Client) timeouts() timeouts {
	return timeouts{server: c.config.timeout, silence: cmp.Or(c.config.timeout, defaultServerTimeout) + roundTripMargin}
}

// atMost shortens the server's timeout. margin is the time for the round trip.
func (t timeouts) atMost(server, margin time.Duration) timeouts {
	if server >= cmp.Or(t.server, defaultServerTimeout) {
		return t
	}
	return timeouts{server: server, silence: server + margin}
}

// attempt sends a request. It repeats the request only if the server did not process it, and the client has corrected the cause.
func (c *Client) attempt(ctx context.Context, r *request, limits timeouts) (*response, error) {
	used := c.credentials.get(reloadInterval)
	resp, err := c.roundTrip(ctx, used, r, limits)

	if details(err).Status == http.StatusUnauthorized || (isUntrusted(err) && !details(err).OutcomeUnknown) {
		if reloaded := c.credentials.get(0); reloaded != used {
			used = reloaded
			resp, err = c.roundTrip(ctx, used, r, limits)
		}
	}

	if rejectsTimeout(err) {
		r.ignoresTimeout = true
		return c.roundTrip(ctx, used, r, limits)
	}
	return resp, err
}

func isUntrusted(err error) bool {
	_, found := errors.AsType[*tls.CertificateVerificationError](err)
	return found
}

func rejectsTimeout(err error) bool {
	return errors.Is(err, Code("invalid-parameter")) && strings.EqualFold(details(err).Pointer, timeoutHeader)
}

func (c *Client) roundTrip(ctx context.Context, via connection, r *request, limits timeouts) (*response, error) {
	if err := c.interrupted(ctx); err != nil {
		return nil, err
	}

	x := c.newExchange(ctx, via, limits.silence)
	resp, err := x.send(r, limits.server)
	if err != nil || resp.stream == nil {
		x.close()
	}

	if isUntrusted(err) {
		r.untrusted = append(r.untrusted, via)
	} else {
		r.untrusted = nil
	}

	// If a reused connection breaks, net/http resends a write that has an idempotency key. It resends other writes only if it sent nothing.
	if x.connections.Load() > 1 && r.header.Get(idempotencyHeader) != "" {
		r.mayBeApplied = true
	}
	if err != nil {
		// A request that never got a connection had no effect. The type of the error does not prove that, because of those resends.
		details(err).OutcomeUnknown = r.isWrite && x.connections.Load() > 0
		return nil, err
	}

	if resp.status >= 300 {
		return nil, x.rejected(resp.rejection())
	}
	return resp, nil
}

// exchange is one HTTP request and its response. It is cancelled when it makes no progress for a time.
type exchange struct {
	client *Client
	via    connection
	// callCtx is the caller's context. ctx also ends with the client and with the watchdog.
	callCtx context.Context
	ctx     context.Context
	close   func()

	startedAt time.Time
	silence   time.Duration
	watchdog  *time.Timer
	// connections counts the connections that net/http has used for the request.
	connections atomic.Int32
	body        io.Reader
}

func (c *Client) newExchange(callCtx context.Context, via connection, silence time.Duration) *exchange {
	x := &exchange{client: c, via: via, callCtx: callCtx, startedAt: time.Now(), silence: silence}
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { x.connections.Add(1) }}
	ctx, cancel := context.WithCancel(httptrace.WithClientTrace(callCtx, trace))
	stop := context.AfterFunc(c.closed, cancel)

	x.ctx = ctx
	x.watchdog = time.AfterFunc(silence, cancel)
	x.close = func() {
		x.watchdog.Stop()
		stop()
		cancel()
	}
	return x
}

// send follows no redirect, which could turn a write into a read.
func (x *exchange) send(r *request, serverTimeout time.Duration) (*response, error) {
	outgoing, err := http.NewRequestWithContext(x.ctx, r.method, x.url(r), bytes.NewReader(r.body))
	if err != nil {
		return nil, invalid("%w", err)
	}
	if len(r.body) >= largeBodyBytes {
		outgoing.Body = io.NopCloser(upload{outgoing.Body, x.watchdog, x.silence})
	}
	outgoing.Header = r.header.Clone()
	outgoing.Header.Set("Authorization", "Bearer "+x.via.token)
	if serverTimeout > 0 && !r.ignoresTimeout {
		outgoing.Header.Set(timeoutHeader, formatDuration(serverTimeout))
	}

	pool := x.via.calls
	if r.isRenewal {
		pool = x.via.renewals
	}
	incoming, err := pool.wrapped.RoundTrip(outgoing)
	if err != nil {
		return nil, x.broken(err)
	}

	x.body = incoming.Body
	resp := &response{status: incoming.StatusCode, header: incoming.Header, isWrite: r.isWrite}
	if r.isStream && resp.status < 300 {
		// A wrapper of the transport may end its span only when the body is closed.
		context.AfterFunc(x.ctx, func() { incoming.Body.Close() })
		resp.stream = x
		return resp, nil
	}

	defer incoming.Body.Close()
	if resp.body, err = io.ReadAll(x); err != nil {
		return nil, x.broken(err)
	}
	return resp, nil
}

func (x *exchange) url(r *request) string {
	path := r.resource
	if !strings.HasPrefix(path, "/") {
		path = "/tenants/" + x.client.credentials.tenant + "/" + path
	}
	if len(r.query) > 0 {
		path += "?" + r.query.Encode()
	}
	return x.via.apiURL + path
}

// Read reads the body of the response. The watchdog runs only meanwhile, so the consumer of a stream may pause.
func (x *exchange) Read(buffer []byte) (int, error) {
	x.watchdog.Reset(x.silence)
	defer x.watchdog.Stop()
	return x.body.Read(buffer)
}

// upload restarts a watchdog whenever net/http takes the next part of a request's body.
type upload struct {
	body     io.Reader
	watchdog *time.Timer
	silence  time.Duration
}

func (u upload) Read(buffer []byte) (int, error) {
	u.watchdog.Reset(u.silence)
	return u.body.Read(buffer)
}

// broken returns the error for a failed or silent connection, and leaves its endpoint.
func (x *exchange) broken(err error) error {
	if interrupted := x.client.interrupted(x.callCtx); interrupted != nil {
		return interrupted
	}
	x.client.credentials.failOver(x.via)

	// The client's own timeouts must not look like the end of the caller's context.
	if x.ctx.Err() != nil {
		err = fmt.Errorf("%s was silent for %v", x.via.apiURL, x.silence.Round(100*time.Millisecond))
	} else if errors.Is(err, context.DeadlineExceeded) {
		err = errors.New(err.Error())
	} else if isUntrusted(err) {
		err = fmt.Errorf("%s: %w; check the endpoint's host name, and use the Secret's ca.crt as the CA (KVFLEET_CA)", x.via.apiURL, err)
	}

	failure := causedBy(fmt.Errorf("%w: %w", ErrUnreachable, err))
	failure.Retryable = true
	return failure
}

// rejected leaves the endpoint if its member cannot serve or is cut off from the leader, or if a proxy cannot reach it.
func (x *exchange) rejected(err *Error) error {
	// The endpoint may have the wrong port, or belong to another server.
	if err.Code == "" || err.Code == "route-not-found" {
		err.Detail = x.via.apiURL + ": " + err.Detail
	}

	var isUnavailable bool
	switch err.Code {
	case "quarantined", "draining", "too-stale":
		isUnavailable = true
	case errNoLeader, "deadline-exceeded":
		isUnavailable = x.client.credentials.noteNoLeader(x.startedAt)
	case "":
		isUnavailable = err.Status >= http.StatusBadGateway
	}
	if isUnavailable {
		x.client.credentials.failOver(x.via)
	}
	return err
}
