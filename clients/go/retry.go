package kvfleet

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

const (
	firstDelay = 50 * time.Millisecond
	maxDelay   = time.Second
	// defaultServerTimeout applies to a request without KV-Timeout, unless the cluster has another default.
	defaultServerTimeout = 5 * time.Second
	// maxServerTimeout is the longest time that a member works on a request.
	maxServerTimeout = time.Minute
	roundTripMargin  = time.Second
)

// backoff doubles the delay between attempts. Its zero value is ready for use.
type backoff struct{ delay time.Duration }

func (b *backoff) next(err error) time.Duration {
	b.delay = min(max(2*b.delay, firstDelay), maxDelay)
	return max(b.delay, details(err).RetryAfter)
}

// call sends a request, and decodes the JSON response into target.
func (c *Client) call(ctx context.Context, r *request, target any) error {
	resp, err := c.send(ctx, r)
	if err != nil {
		return err
	}
	return resp.decode(target)
}

// send sends a request, and retries it as [WithRetries] describes.
func (c *Client) send(ctx context.Context, r *request) (*response, error) {
	resp, err := c.attemptWithRetries(ctx, r)

	// A copy without an effect says nothing about an earlier one, unless the server has evaluated the write itself.
	if last := details(err); r.mayBeApplied && !last.isVerdict() {
		last.OutcomeUnknown = true
	}
	return resp, err
}

func (c *Client) attemptWithRetries(ctx context.Context, r *request) (*response, error) {
	if c.config.retryWindow <= 0 {
		return c.attempt(ctx, r, timeouts{client: maxServerTimeout + 5*roundTripMargin})
	}

	acceptsKey := r.isWrite && (r.method == http.MethodPost || r.method == http.MethodPatch)
	if acceptsKey && r.header.Get(idempotencyHeader) == "" {
		r.header.Set(idempotencyHeader, strconv.Quote(rand.Text()))
	}

	end := time.Now().Add(c.config.retryWindow)
	var delays backoff
	for {
		resp, err := c.attempt(ctx, r, timeoutsUntil(end))
		if err == nil {
			return resp, nil
		}

		failure := details(err)
		r.mayBeApplied = r.mayBeApplied || failure.OutcomeUnknown
		isSafe := isTransient(err)
		if r.isWrite {
			isSafe = failure.Retryable && (acceptsKey || !failure.OutcomeUnknown)
		}

		if delay := delays.next(err); isSafe && delay < time.Until(end) {
			if err = c.sleep(ctx, delay); err == nil {
				continue
			}
		}
		return nil, err
	}
}

// isVerdict reports whether the server has evaluated the write. It would have replayed an earlier attempt that it had applied.
func (e *Error) isVerdict() bool {
	switch e.Code {
	case ErrExists, ErrNotFound, ErrPreconditionFailed, ErrKindMismatch, ErrOutOfBounds,
		"stale-timestamp", "conflict", "key-count-exceeded", "storage-quota-exceeded":
		return true
	default:
		// The refusal may precede the lookup of the idempotency key, as for an expiry time that has passed between the attempts.
		return false
	}
}

// timeoutsUntil lets the server time out first, so that its response gives the outcome of a write.
func timeoutsUntil(end time.Time) timeouts {
	left := max(time.Until(end), time.Millisecond)
	if left >= defaultServerTimeout {
		return timeouts{client: left + roundTripMargin}
	}
	return timeouts{server: left, client: left + roundTripMargin}
}

// outage tracks the consecutive failures of a watch, feed or lock.
type outage struct {
	client *Client
	// since is the time of the first failure, or zero after a success.
	since  time.Time
	delays backoff
}

// stepTimeouts bound a request of a watch, feed or lock that does not wait for a change.
var stepTimeouts = timeouts{client: 2 * defaultServerTimeout}

// retry calls step until it succeeds, fails permanently, or has failed for the client's unreachable timeout.
func (o *outage) retry(ctx context.Context, step func() error) error {
	for {
		token := o.client.credentials.get(reloadInterval).token
		err := step()
		if err == nil {
			*o = outage{client: o.client}
			return nil
		}

		// A new token may also expire during its long poll.
		wasRotated := details(err).Status == http.StatusUnauthorized && o.client.credentials.get(reloadInterval).token != token
		if !isTransient(err) && !wasRotated {
			return err
		}

		if o.since.IsZero() {
			o.since = time.Now()
		}
		if lasted := time.Since(o.since); lasted >= o.client.config.unreachableTimeout {
			if errors.Is(err, ErrUnreachable) {
				return fmt.Errorf("%w; gave up after %v", err, lasted.Round(time.Millisecond))
			}
			return fmt.Errorf("%w; %w for %v", err, ErrUnreachable, lasted.Round(time.Millisecond))
		}
		if interrupted := o.client.sleep(ctx, o.delays.next(err)); interrupted != nil {
			return fmt.Errorf("%w; the last failure was: %s", interrupted, details(err).Detail)
		}
	}
}
