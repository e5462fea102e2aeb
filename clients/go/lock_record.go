package kvfleet

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	defaultLockTTL = 15 * time.Second
	// releaseGrace is the time for which a caller waits for the removal of a lock's record after its context has ended.
	releaseGrace = 750 * time.Millisecond
)

var errNotOwner = errors.New("its record was removed or replaced")

// lockValue is the value of a lock's record. All kvfleet clients use it, so they exclude each other.
type lockValue struct {
	Holder string `json:"holder"`
	// ID is random, and new for each acquisition.
	ID string `json:"id"`
}

// Holder returns the name of a lock's holder. It is empty if the key is absent, or is not a lock.
func (s State) Holder() string {
	return s.lockValue().Holder
}

func (s State) lockValue() lockValue {
	var value lockValue
	if s.Record == nil || json.Unmarshal(s.Record.Value, &value) != nil {
		return lockValue{}
	}
	return value
}

// claim is the identity of one acquisition, with the requests for its record.
type claim struct {
	client *Client
	key    string
	value  lockValue
	ttl    time.Duration
	// writes counts the writes of the acquisition that are in flight, and mayExist is set once one of them may have been applied.
	writes   sync.WaitGroup
	mayExist atomic.Bool
}

func (c *Client) newClaim(key string, o *options) (*claim, error) {
	id := make([]byte, 16)
	rand.Read(id) // It never fails.
	created := &claim{client: c, key: key, value: lockValue{ID: hex.EncodeToString(id)}, ttl: defaultLockTTL}

	if o.holder != nil {
		created.value.Holder = *o.holder
	} else if name, err := os.Hostname(); err == nil {
		created.value.Holder = name
	}

	if o.ttl != nil {
		created.ttl = *o.ttl
	}
	if created.ttl < time.Second {
		o.fail(invalid("the TTL of a lock is %v: use at least one second, such as 15*time.Second", created.ttl))
	}
	return created, o.err
}

// validity is the time for which a write keeps the lock, from when it was sent. The rest of the TTL is a margin for the holder to stop.
func (c *claim) validity() time.Duration {
	return c.ttl / 5 * 4
}

func (c *claim) owns(state State) bool {
	return state.lockValue().ID == c.value.ID
}

// write makes one attempt to write the record, if it has this revision. It returns the new revision.
// The server grants the whole TTL, or rejects the write.
//
// If ctx ends, the request continues in the background. An aborted write could be applied after the clean-up has found no record.
func (c *claim) write(ctx context.Context, revision uint64) (uint64, error) {
	r, err := putRequest(c.key, JSON(c.value), WithTTL(c.ttl), IfRevision(revision))
	if err := cmp.Or(err, c.client.interrupted(ctx)); err != nil {
		return 0, err
	}

	var written WriteResult
	done := make(chan error, 1)
	c.writes.Go(func() {
		var err error
		written, err = writeResult(c.client.attempt(context.WithoutCancel(ctx), r, c.client.timeouts()))
		if err == nil || errors.Is(err, ErrOutcomeUnknown) {
			c.mayExist.Store(true)
		}
		done <- err
	})

	select {
	case err := <-done:
		return written.Revision, err
	case <-ctx.Done():
		return 0, c.client.interrupted(ctx)
	}
}

// renew makes one attempt to restart the TTL. It returns the revision for the next attempt, which is 0 if that needs a read.
// The request has only a TTL and a condition, so the server admits it above the tenant's rate limit.
func (c *claim) renew(revision uint64, send func(*request) (*response, error)) (uint64, error) {
	r := newWrite(http.MethodPatch, "keys").withKey(c.key)
	r.query.Set("ttl", formatDuration(c.ttl))
	r.header.Set("KV-If-Revision", formatRevision(revision))

	written, err := writeResult(send(r))
	switch {
	case err == nil:
		return written.Revision, nil
	case errors.Is(err, ErrNotFound), errors.Is(err, ErrPreconditionFailed) && details(err).CurrentRevision == 0:
		return 0, errNotOwner
	case errors.Is(err, ErrPreconditionFailed):
		return 0, err
	}
	return revision, err
}

// readRevision returns the revision of the record, or errNotOwner.
func (c *claim) readRevision(send func(*request) (*response, error)) (uint64, error) {
	read, err := readKey(c.key, send)
	switch {
	case err != nil:
		return 0, err
	case read.state.Record == nil:
		return 0, errNotOwner
	case !c.owns(read.state):
		return 0, fmt.Errorf("%w: the holder is %q", errNotOwner, read.state.Holder())
	}
	return read.state.Revision, nil
}

// remove deletes the record, or fails with errNotOwner. revision is the last one that we know, or 0.
// If ctx ends, it returns after releaseGrace, and the removal continues in the background.
func (c *claim) remove(ctx context.Context, revision uint64) error {
	done := make(chan error, 1)
	if err := c.client.startTask(func() { done <- c.removeWithRetries(context.WithoutCancel(ctx), revision) }); err != nil {
		return err
	}

	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(releaseGrace):
		return c.client.interrupted(ctx)
	}
}

func (c *claim) removeWithRetries(ctx context.Context, revision uint64) (err error) {
	c.writes.Wait()
	if !c.mayExist.Load() {
		return errNotOwner
	}

	// After one TTL, the record has expired anyway.
	ctx, cancel := context.WithTimeout(ctx, c.ttl)
	defer cancel()
	send := func(r *request) (*response, error) {
		r.retriesUntrusted = true
		return c.client.sendWithin(ctx, r, min(c.ttl, c.client.config.unreachableTimeout))
	}

	var mayBeDeleted bool
	for {
		if revision != 0 {
			r := newWrite(http.MethodDelete, "keys").withKey(c.key)
			r.header.Set("KV-If-Revision", formatRevision(revision))
			if _, err := send(r); !errors.Is(err, ErrPreconditionFailed) {
				return err
			}
			mayBeDeleted = mayBeDeleted || r.mayBeApplied
		}

		// A write whose response was lost may have changed the revision.
		revision, err = c.readRevision(send)
		if mayBeDeleted && errors.Is(err, errNotOwner) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
