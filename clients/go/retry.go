package kvfleet

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

const (
	firstDelay = 50 * time.Millisecond
	maxDelay   = time.Second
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
	window := c.config.retryWindow
	if window > 0 && r.isWrite && r.header.Get(idempotencyHeader) == "" {
		slot := c.slots.take()
		defer c.slots.put(slot)
		r.header.Set(idempotencyHeader, slot.key)
		r.header.Set(sequenceHeader, strconv.FormatUint(slot.sequence, 10))
	}

	resp, err := c.sendWithin(ctx, r, window)
	if last := details(err); last.OutcomeUnknown && last.isVerdict() {
		if !c.revoke(ctx, r) {
			// The caller must not match the refusal's code, because it would conclude that nothing is written.
			detail := "an attempt has an unknown outcome, and its retry was refused: " + last.Detail
			return nil, &Error{Detail: detail, Retryable: true, OutcomeUnknown: true, cause: ErrUnreachable}
		}
		last.OutcomeUnknown = false
	}
	return resp, err
}

// revoke stores an empty write under the sequence of r, and reports whether that succeeded.
// A refusal is not stored, so an earlier attempt that waits in a frozen member could otherwise still be applied.
func (c *Client) revoke(ctx context.Context, r *request) bool {
	if r.header.Get(sequenceHeader) == "" {
		return false
	}

	empty := newWrite(http.MethodPost, "txn")
	empty.body = []byte("{}")
	empty.header.Set("Content-Type", jsonType)
	empty.header.Set(idempotencyHeader, r.header.Get(idempotencyHeader))
	empty.header.Set(sequenceHeader, r.header.Get(sequenceHeader))
	_, err := c.attempt(ctx, empty, c.timeouts())
	return err == nil
}

// sendWithin retries a request for the window. A write needs an idempotency key, or a condition that makes a repetition harmless.
func (c *Client) sendWithin(ctx context.Context, r *request, window time.Duration) (*response, error) {
	resp, err := c.attemptWithRetries(ctx, r, window)

	// A copy without an effect says nothing about an earlier one.
	if r.mayBeApplied {
		details(err).OutcomeUnknown = true
	}
	return resp, err
}

func (c *Client) attemptWithRetries(ctx context.Context, r *request, window time.Duration) (*response, error) {
	if window <= 0 {
		return c.attempt(ctx, r, c.timeouts())
	}

	end := time.Now().Add(window)
	var delays backoff
	for {
		left := max(time.Until(end), time.Millisecond)
		resp, err := c.attempt(ctx, r, c.timeouts().atMost(left, roundTripMargin))
		if err == nil {
			return resp, nil
		}

		failure := details(err)
		r.mayBeApplied = r.mayBeApplied || failure.OutcomeUnknown
		maySucceed := isTransient(err)
		if r.isWrite {
			maySucceed = failure.Retryable && !failure.isVerdict()
		}

		if isUntrusted(err) && !r.retriesUntrusted && c.credentials.distrustsAll(r.untrusted) {
			return nil, err
		}

		delay := delays.next(err)
		if !maySucceed || delay >= time.Until(end) {
			return nil, err
		}
		if err := c.sleepAfter(ctx, delay, err); err != nil {
			return nil, err
		}
	}
}

// sleepAfter waits before a retry. If the call is interrupted, the error also names the failure.
func (c *Client) sleepAfter(ctx context.Context, delay time.Duration, failure error) error {
	err := c.sleep(ctx, delay)
	if err != nil {
		details(err).Detail += "; the last failure was: " + details(failure).Detail
	}
	return err
}

// isVerdict reports whether the server has evaluated the write. It would have replayed an earlier attempt that it had applied.
func (e *Error) isVerdict() bool {
	switch e.Code {
	case ErrExists, ErrNotFound, ErrPreconditionFailed, ErrKindMismatch, ErrOutOfBounds,
		"unsupported-media-type", "stale-timestamp", "conflict", errKeyQuota, errStorageQuota:
		return true
	default:
		// The refusal may precede the lookup of the idempotency key, as for an expiry time that has passed between the attempts.
		return false
	}
}

// outage tracks the consecutive failures of a watch, feed, mirror or lock.
type outage struct {
	client *Client
	// key is the key or prefix, for the log.
	key string
	// since is the time of the first failure, or zero after a success.
	since    time.Time
	delays   backoff
	isLogged bool
}

// end records a success.
func (o *outage) end() {
	*o = outage{client: o.client, key: o.key}
}

// wait records a failure, and sleeps until the next attempt.
// It returns an error if the failure is permanent, or if the outage has lasted for the client's unreachable timeout.
func (o *outage) wait(ctx context.Context, err error) error {
	// A token may expire during a stream. The next request gets a new one, or is rejected with a status.
	hasExpired := details(err).endsStream && details(err).Status == http.StatusUnauthorized
	if !isTransient(err) && !hasExpired {
		return err
	}

	// A single failure is routine, as in a rollout.
	if o.since.IsZero() {
		o.since = time.Now()
	} else if !o.isLogged {
		o.isLogged = true
		o.client.warn(ctx, "retrying after repeated failures", o.key, err)
	}

	if lasted := time.Since(o.since); lasted >= o.client.config.unreachableTimeout {
		if errors.Is(err, ErrUnreachable) {
			return fmt.Errorf("%w; gave up after %v", err, lasted.Round(time.Millisecond))
		}
		return fmt.Errorf("%w; %w for %v", err, ErrUnreachable, lasted.Round(time.Millisecond))
	}
	return o.client.sleepAfter(ctx, o.delays.next(err), err)
}
