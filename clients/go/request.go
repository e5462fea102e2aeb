package kvfleet

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	timeoutHeader     = "KV-Timeout"
	idempotencyHeader = "Idempotency-Key"
	jsonType          = "application/json"
)

// A proxy that compresses a response makes its tag weak (nginx), or appends the coding (Apache, Caddy).
var entityTag = regexp.MustCompile(`^(?:W/)?"([1-9][0-9]*)(?:-(?:gzip|zstd|br|deflate))?"$`)

type request struct {
	method string
	// resource is relative to the tenant's endpoint. With a leading slash, it is relative to /api/v1.
	resource string
	query    url.Values
	header   http.Header
	body     []byte
	isWrite  bool
	// ignoresTimeout is set once the cluster has rejected KV-Timeout as too long. The cluster's own limit is then shorter.
	ignoresTimeout bool
	// mayBeApplied is set once a copy of this write was sent whose outcome is unknown.
	mayBeApplied bool
}

type response struct {
	status  int
	header  http.Header
	body    []byte
	isWrite bool
}

// timeouts bound one attempt.
type timeouts struct {
	// server is sent as KV-Timeout, unless it is 0.
	server time.Duration
	client time.Duration
}

func newRead(method, resource string) *request {
	return &request{method: method, resource: resource, query: url.Values{}, header: http.Header{}}
}

func newWrite(method, resource string) *request {
	r := newRead(method, resource)
	r.isWrite = true
	return r
}

// withKey sends the key as a parameter, because proxies may normalize a path.
func (r *request) withKey(key string) *request {
	r.query.Set("key", key)
	return r
}

func (r *request) setJSON(body any) (err error) {
	r.header.Set("Content-Type", jsonType)
	r.body, err = encodeJSON(body)
	return err
}

// encodeJSON does not escape HTML, because the quota counts the bytes as they are sent.
func encodeJSON(value any) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		return nil, invalid("%w", err)
	}
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), nil
}

// attempt sends a request. It repeats the request only if the server did not process it, and the client has corrected the cause.
func (c *Client) attempt(ctx context.Context, r *request, limits timeouts) (*response, error) {
	used := c.credentials.get(reloadInterval)
	resp, err := c.roundTrip(ctx, used, r, limits)

	var untrusted *tls.CertificateVerificationError
	if details(err).Status == http.StatusUnauthorized || (errors.As(err, &untrusted) && !details(err).OutcomeUnknown) {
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

func rejectsTimeout(err error) bool {
	return errors.Is(err, Code("invalid-parameter")) && strings.EqualFold(details(err).Pointer, timeoutHeader)
}

func (c *Client) roundTrip(ctx context.Context, via connection, r *request, limits timeouts) (*response, error) {
	taskCtx, finish, err := c.startTask(ctx)
	if err != nil {
		return nil, err
	}
	defer finish()

	// A request that never got a connection had no effect. The type of the error does not prove that, because net/http may resend a request.
	var connections atomic.Int32
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connections.Add(1) }}
	attemptCtx, cancel := context.WithTimeout(httptrace.WithClientTrace(taskCtx, trace), limits.client)
	defer cancel()

	outgoing, err := http.NewRequestWithContext(attemptCtx, r.method, c.url(via, r), bytes.NewReader(r.body))
	if err != nil {
		return nil, invalid("%w", err)
	}
	outgoing.Header = r.header.Clone()
	outgoing.Header.Set("Authorization", "Bearer "+via.token)
	if limits.server > 0 && !r.ignoresTimeout {
		outgoing.Header.Set(timeoutHeader, formatDuration(limits.server))
	}

	resp, err := exchange(via.transport, outgoing)
	// If a reused connection breaks, net/http resends a write that has an idempotency key. It resends other writes only if it sent nothing.
	if connections.Load() > 1 && r.header.Get(idempotencyHeader) != "" {
		r.mayBeApplied = true
	}
	if err != nil {
		failure := c.connectionFailure(ctx, attemptCtx, err)
		failure.OutcomeUnknown = r.isWrite && connections.Load() > 0
		return nil, failure
	}

	resp.isWrite = r.isWrite
	if resp.status >= 300 {
		return nil, resp.rejection()
	}
	return resp, nil
}

func (c *Client) url(via connection, r *request) string {
	path := r.resource
	if !strings.HasPrefix(path, "/") {
		path = "/tenants/" + c.credentials.tenant + "/" + path
	}
	if len(r.query) > 0 {
		path += "?" + r.query.Encode()
	}
	return via.origin + c.credentials.apiPath + path
}

// exchange follows no redirect, which could turn a write into a read.
func exchange(transport *http.Transport, outgoing *http.Request) (*response, error) {
	incoming, err := transport.RoundTrip(outgoing)
	if err != nil {
		return nil, err
	}
	defer incoming.Body.Close()

	body, err := io.ReadAll(incoming.Body)
	return &response{status: incoming.StatusCode, header: incoming.Header, body: body}, err
}

func (c *Client) connectionFailure(ctx, attemptCtx context.Context, err error) *Error {
	if reason := c.interruption(ctx); reason != nil {
		return causedBy(reason)
	}

	// The client's own timeouts must not look like the end of the caller's context.
	if attemptCtx.Err() != nil {
		err = errors.New("the request timed out")
	} else if errors.Is(err, context.DeadlineExceeded) {
		err = errors.New(err.Error())
	}

	failure := causedBy(fmt.Errorf("%w: %w", ErrUnreachable, err))
	failure.Retryable = true
	return failure
}

func (r *response) decode(target any) error {
	if err := json.Unmarshal(r.body, target); err != nil {
		return r.unexpected("the body is not the expected JSON: " + err.Error())
	}
	return nil
}

// recordRevision returns the revision in ETag. The KV-Revision of a read is the member's revision instead.
func (r *response) recordRevision() (uint64, error) {
	if match := entityTag.FindStringSubmatch(r.header.Get("ETag")); match != nil {
		if revision, err := strconv.ParseUint(match[1], 10, 64); err == nil {
			return revision, nil
		}
	}
	return 0, r.changedHeader("ETag")
}

// writeRevision returns the revision that a write took.
func (r *response) writeRevision() (uint64, error) {
	revision, err := strconv.ParseUint(r.header.Get("KV-Revision"), 10, 64)
	if err != nil {
		return 0, r.changedHeader("KV-Revision")
	}
	return revision, nil
}

func (r *response) changedHeader(name string) error {
	return r.unexpected(fmt.Sprintf("the header %s is %.60q; a proxy must pass it on unchanged", name, r.header.Get(name)))
}

// formatDuration rounds away from zero, because a TTL of 0 means no expiry.
func formatDuration(d time.Duration) string {
	milliseconds := d.Milliseconds()
	if rest := d % time.Millisecond; rest > 0 {
		milliseconds++
	} else if rest < 0 {
		milliseconds--
	}
	return strconv.FormatInt(milliseconds, 10) + "ms"
}

func formatRevision(revision uint64) string {
	return strconv.FormatUint(revision, 10)
}
