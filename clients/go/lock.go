package kvfleet

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// The causes of the end of [Lock.Context].
var (
	// ErrLockLost means that the lock may soon have another holder, or already has one.
	ErrLockLost = errors.New("kvfleet: the lock is lost")
	// ErrLockReleased means that the holder called [Lock.Release].
	ErrLockReleased = errors.New("kvfleet: the lock is released")
)

// Lock is a held lock. It renews its record after each third of the TTL, until it is released or lost. It is safe for concurrent use.
//
// A process can pause between any check and its next action. So guard writes to the store with [Lock.Condition],
// and let any other resource check [Lock.Fence].
type Lock struct {
	claim  *claim
	fence  uint64
	ctx    context.Context
	cancel context.CancelCauseFunc
	// stopped is closed when the renewals have ended.
	stopped chan struct{}

	mu       sync.Mutex
	revision uint64
	deadline time.Time
	// timer reports the loss at the deadline, even while a renewal hangs.
	timer *time.Timer
	// lastFailure explains a loss. It is nil after a successful renewal.
	lastFailure error
	isRemoved   bool
}

// hold starts the renewals of a record. sent is the time at which its last write was sent.
func (c *claim) hold(ctx context.Context, fence, revision uint64, sent time.Time) (*Lock, error) {
	if err := c.client.interrupted(ctx); err != nil {
		return nil, err
	}

	l := &Lock{claim: c, fence: fence, stopped: make(chan struct{}), revision: revision, deadline: sent.Add(c.validity())}
	l.ctx, l.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	l.timer = time.AfterFunc(time.Until(l.deadline), func() { l.Held() })

	err := c.client.startTask(func() {
		defer close(l.stopped)
		defer l.timer.Stop()
		// If the lock has already ended, its first cause stays.
		l.cancel(fmt.Errorf("%w: %w", ErrLockLost, l.keepRenewing(revision, sent)))
	})
	if err != nil {
		l.timer.Stop()
		return nil, err
	}
	return l, nil
}

// Fence returns the fencing number, which is higher for each later holder of the key.
// Send it with every write to a protected resource. That resource must reject a number below the highest one that it has seen.
func (l *Lock) Fence() uint64 { return l.fence }

// Condition holds while the record of this acquisition exists. With it, the store rejects the batch or transaction of a former holder.
func (l *Lock) Condition() Condition { return HasCreateRevision(l.claim.key, l.fence) }

// Context returns a context that is cancelled when the lock ends. Its [context.Cause] matches [ErrLockLost] or [ErrLockReleased].
//
// The lock is lost when 80% of the TTL have passed since the last successful write was sent.
// It is also lost when a renewal finds its record removed or replaced, and when the client is closed.
func (l *Lock) Context() context.Context { return l.ctx }

// Held reports whether the lock is still held. It reads the clock, so it is correct immediately after a pause of the process.
// A lost lock never becomes held again.
func (l *Lock) Held() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkDeadline()
}

// checkDeadline ends the lock if its deadline has passed, and reports whether it is held. The caller holds mu.
func (l *Lock) checkDeadline() bool {
	if !time.Now().Before(l.deadline) {
		cause := fmt.Errorf("%w: no renewal succeeded for %v", ErrLockLost, l.claim.validity())
		if l.lastFailure != nil {
			cause = fmt.Errorf("%w: %w", cause, l.lastFailure)
		}
		l.cancel(cause)
	}
	return l.ctx.Err() == nil
}

// Release ends the lock, and deletes its record unless that has another holder. It may be called several times, also after a loss.
//
// It waits for up to 750 ms after ctx has ended, so that a program that shuts down hands over its lock.
// After that, the client keeps trying in the background. If it fails, the record expires with its TTL.
func (l *Lock) Release(ctx context.Context) error {
	if err := l.release(ctx); !errors.Is(err, errNotOwner) {
		return err
	}
	return nil
}

// release fails with errNotOwner if the record was removed or replaced before it could expire.
func (l *Lock) release(ctx context.Context) error {
	if l.Held() {
		l.cancel(ErrLockReleased)
	}
	<-l.stopped

	l.mu.Lock()
	revision := l.revision
	deadline := l.deadline
	isRemoved := l.isRemoved
	l.mu.Unlock()
	if isRemoved {
		return nil
	}

	err := l.claim.remove(ctx, revision)
	if err != nil && !errors.Is(err, errNotOwner) {
		return err
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.isRemoved = true
	if time.Now().After(deadline) {
		return nil
	}
	return err
}

// keepRenewing renews the record until the lock ends, and returns the reason.
func (l *Lock) keepRenewing(revision uint64, sent time.Time) error {
	client := l.claim.client
	// A request that hangs for a fifth of the TTL leaves time for two more attempts.
	margin := min(l.claim.ttl/15, roundTripMargin)
	limits := client.timeouts().atMost(l.claim.ttl/5-margin, margin)
	send := func(r *request) (*response, error) {
		r.isRenewal = true
		return client.attempt(l.ctx, r, limits)
	}

	var delays backoff
	delay := time.Until(sent.Add(l.claim.ttl / 3))
	for {
		if err := client.sleep(l.ctx, delay); err != nil {
			return err
		}
		if !l.Held() {
			return context.Cause(l.ctx)
		}

		// An earlier attempt may have been applied. The read does not extend the deadline: only the next successful write does.
		var err error
		if revision == 0 {
			revision, err = l.claim.readRevision(send)
		}
		if err == nil {
			sent = time.Now()
			revision, err = l.claim.renew(revision, send)
		}

		switch {
		case err == nil:
			l.extend(revision, sent)
			delays = backoff{}
			delay = time.Until(sent.Add(l.claim.ttl / 3))
		case errors.Is(err, errNotOwner), client.interruption(l.ctx) != nil:
			return err
		default:
			l.noteFailure(err)
			delay = min(delays.next(err), l.claim.ttl/10)
		}
	}
}

func (l *Lock) extend(revision uint64, sent time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.revision = revision
	if l.checkDeadline() {
		l.lastFailure = nil
		l.deadline = sent.Add(l.claim.validity())
		l.timer.Reset(time.Until(l.deadline))
	}
}

// noteFailure logs the first failure after a success.
func (l *Lock) noteFailure(err error) {
	l.mu.Lock()
	isFirst := l.lastFailure == nil
	l.lastFailure = err
	l.mu.Unlock()

	if isFirst {
		l.claim.client.warn(l.ctx, "retrying the renewal of a lock", l.claim.key, err)
	}
}
