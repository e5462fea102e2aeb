package kvfleet

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// minExpiryWait bounds the rate of attempts in the last second of another holder's TTL.
	minExpiryWait = 250 * time.Millisecond
	// quotaRetryDelay is the time between the attempts to create a lock's record in a full tenant.
	quotaRetryDelay = time.Second
)

// ErrLocked is the error of [Client.TryLock] while another holder has the lock.
var ErrLocked = errors.New("kvfleet: the lock is held")

var lockOptions = []string{"WithTTL", "WithHolder"}

// WithHolder sets the name in a lock's record, which observers of an election see. The default is the host name.
func WithHolder(name string) Option {
	return Option{"WithHolder", func(o *options) { o.holder = &name }}
}

// Lock waits until it holds the lock with this key. The caller must call [Lock.Release]. ctx bounds only the wait.
// A lock is not reentrant. The waiters of one client form a queue, and share one open feed. Clients are not served in order.
//
// If the tenant's quota has no room for the lock's record, it logs that and keeps trying.
// It fails with the context's error, [ErrClosed], [ErrUnreachable], or another rejection by the server.
//
// Options: [WithHolder], and [WithTTL] for the time after which others get the lock of a crashed holder (15 seconds by default).
func (c *Client) Lock(ctx context.Context, key string, opts ...Option) (*Lock, error) {
	claim, err := c.newClaim(key, collect("Lock", opts, lockOptions))
	if err != nil {
		return nil, err
	}

	failures, leave, err := c.lockQueues.enter(ctx, c, key)
	if err != nil {
		return nil, err
	}
	defer leave()

	for attempts := 0; ; attempts++ {
		lock, err := claim.acquire(ctx, failures, claim.waitForTurn)
		if !errors.Is(err, errKeyQuota) && !errors.Is(err, errStorageQuota) {
			return lock, err
		}

		failures.end()
		if attempts%60 == 0 {
			c.warn(ctx, "waiting for room for a lock in the tenant's quota", key, err)
		}
		if err := c.sleepAfter(ctx, quotaRetryDelay, err); err != nil {
			return nil, err
		}
	}
}

// TryLock is like [Client.Lock], but does not wait. It fails with [ErrLocked] while another holder has the lock.
func (c *Client) TryLock(ctx context.Context, key string, opts ...Option) (*Lock, error) {
	claim, err := c.newClaim(key, collect("TryLock", opts, lockOptions))
	if err != nil {
		return nil, err
	}
	return claim.acquire(ctx, &outage{client: c, key: key}, claim.checkTurn)
}

// RunLocked waits for a lock, calls work, and releases the lock. For an election, work is what the leader does.
//
// The context of work ends with ctx, and when the lock is lost. Pass it to [LockHeld] for a fenced write. fence is [Lock.Fence].
// RunLocked returns the error of work. If the lock was lost before work returned, the error also matches [ErrLockLost].
// A failed release is not reported, because the work is done and the record expires.
//
// Options: those of [Client.Lock].
func (c *Client) RunLocked(
	ctx context.Context, key string, work func(ctx context.Context, fence uint64) error, opts ...Option,
) (err error) {
	lock, err := c.Lock(ctx, key, opts...)
	if err != nil {
		return err
	}
	defer func() {
		// The release notices a removal since the last renewal.
		released := lock.release(ctx)
		loss := context.Cause(lock.Context())
		if errors.Is(released, errNotOwner) && !errors.Is(loss, ErrLockLost) {
			loss = fmt.Errorf("%w: %w", ErrLockLost, released)
		}
		if errors.Is(loss, ErrLockLost) && !errors.Is(err, ErrLockLost) {
			err = errors.Join(loss, err)
		}
	}()

	workCtx, cancel := context.WithCancelCause(context.WithValue(ctx, lockContextKey{}, lock))
	defer cancel(nil)
	stop := context.AfterFunc(lock.Context(), func() { cancel(context.Cause(lock.Context())) })
	defer stop()
	return work(workCtx, lock.Fence())
}

type lockContextKey struct{}

// LockHeld returns the [Lock.Condition] of the innermost [Client.RunLocked] from which ctx derives.
// With any other context, the write fails with [ErrInvalidArgument].
func LockHeld(ctx context.Context) Condition {
	if lock, ok := ctx.Value(lockContextKey{}).(*Lock); ok {
		return lock.Condition()
	}
	return Condition{err: invalid("LockHeld needs the context that RunLocked passes to its function: otherwise use Lock.Condition")}
}

// contention handles a record that was in the way. It returns the record if it is ours, or else an empty state for another attempt.
type contention func(ctx context.Context, failures *outage) (State, error)

// acquire creates the lock's record. If it fails, it removes any record that it has created.
//
// After a failed condition, it reads the record, because an attempt with an unknown outcome may have created it.
// The age of such a record is unknown, so it is written again before the lock counts as held.
func (c *claim) acquire(ctx context.Context, failures *outage, onContention contention) (lock *Lock, err error) {
	// revision is that of our record, or 0 while we know of none.
	var revision, fence uint64
	defer func() {
		if err != nil {
			// If this fails, the record expires.
			_ = c.remove(ctx, revision)
		}
	}()

	for {
		sent := time.Now()
		written, err := c.write(ctx, revision)
		switch {
		case err == nil:
			failures.end()
			if revision == 0 {
				fence = written
			}
			revision = written
			// A response may come too late for the lock to be of use.
			if time.Since(sent) < c.validity() {
				return c.hold(ctx, fence, revision, sent)
			}

		case errors.Is(err, ErrPreconditionFailed):
			failures.end()
			state, err := onContention(ctx, failures)
			if err != nil {
				return nil, err
			}
			revision = 0
			if state.Record != nil {
				revision = state.Revision
				fence = state.Record.CreateRevision
			}

		default:
			if err := failures.wait(ctx, err); err != nil {
				return nil, err
			}
		}
	}
}

// checkTurn reads the key, and fails if another holder has it.
func (c *claim) checkTurn(ctx context.Context, failures *outage) (current State, err error) {
	err = failures.watch(ctx, func(state State) bool {
		current = state
		return false
	})
	if current.Record != nil && !c.owns(current) {
		err = fmt.Errorf("%w by %q", ErrLocked, current.Holder())
	}
	return current, err
}

// waitForTurn follows the key until its record is removed, is ours, or should have expired. The feed may report an expiry late.
func (c *claim) waitForTurn(ctx context.Context, failures *outage) (current State, err error) {
	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	expiry := time.AfterFunc(c.ttl, cancel)
	defer expiry.Stop()

	err = failures.watch(waitCtx, func(state State) bool {
		if state.Record == nil || c.owns(state) {
			current = state
			return false
		}

		expiry.Stop()
		if !state.Record.ExpiresAt.IsZero() {
			expiry.Reset(max(state.Record.ttl, minExpiryWait))
		}
		return true
	})
	if waitCtx.Err() != nil {
		err = c.client.interrupted(ctx)
	}
	return current, err
}
