package kvfleet

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"sync/atomic"
	"time"
)

// mirrorRetryDelay is the pause after a failure that would end a watch.
const mirrorRetryDelay = 2 * time.Second

// ErrMirrorClosed means that [Mirror.Close] was called.
var ErrMirrorClosed = errors.New("kvfleet: the mirror is closed")

// MirrorState has exactly the records that a prefix had at one revision. It never changes, and its methods return copies.
// Only a collection above 8 MiB lacks its value.
type MirrorState struct {
	Revision uint64
	records  *recordTree
}

// Get returns the record with this key, which includes the prefix. If it is absent, the record is zero and found is false.
func (s MirrorState) Get(key string) (record Record, found bool) {
	if stored := s.records.get(key); stored != nil {
		return stored.clone(), true
	}
	return Record{}, false
}

// All iterates over the records in the byte order of their keys.
func (s MirrorState) All() iter.Seq[Record] {
	return func(yield func(Record) bool) {
		s.records.walk(func(record *Record) bool { return yield(record.clone()) })
	}
}

// Len returns the number of records.
func (s MirrorState) Len() int { return s.records.len() }

// Mirror is a local copy of the records with a prefix. It never shows a part of a batch or transaction. It is safe for concurrent use.
//
// After any failure, it keeps its last state, logs the failure, and tries again until it is closed. [Mirror.Age] shows the delay.
// It uses one of the tenant's open feeds.
type Mirror struct {
	client *Client
	latest atomic.Pointer[publication]
	// ctx ends when the mirror stops. Its cause is the reason.
	ctx  context.Context
	stop context.CancelCauseFunc
}

// publication is the state of a mirror at one bookmark.
type publication struct {
	state      MirrorState
	receivedAt time.Time
	// changed is closed when a later publication has other records.
	changed chan struct{}
}

// Mirror starts a local copy of the records with a prefix, and waits for its first state. The caller must call [Mirror.Close].
// ctx bounds only the wait.
//
// It fails with the context's error, [ErrClosed], [ErrUnreachable], or a rejection by the server.
func (c *Client) Mirror(ctx context.Context, prefix string) (*Mirror, error) {
	m := &Mirror{client: c}
	m.ctx, m.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	empty := &publication{changed: make(chan struct{})}
	m.latest.Store(empty)

	if err := c.startTask(func() { m.stop(m.follow(prefix)) }); err != nil {
		return nil, err
	}
	if err := m.waitForChange(ctx, empty); err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

// Latest returns the current state without waiting.
func (m *Mirror) Latest() MirrorState { return m.latest.Load().state }

// Age returns the time since a member last confirmed the state. It stays below about 2 seconds while the mirror is connected.
func (m *Mirror) Age() time.Duration { return time.Since(m.latest.Load().receivedAt) }

// States iterates over the current state, and then over later states whose records have changed. A slow loop skips to the latest.
//
// The iteration ends only with an error: that of the context, [ErrClosed] or [ErrMirrorClosed].
func (m *Mirror) States(ctx context.Context) iter.Seq2[MirrorState, error] {
	return func(yield func(MirrorState, error) bool) {
		for {
			current := m.latest.Load()
			if !yield(current.state, nil) {
				return
			}
			if err := m.waitForChange(ctx, current); err != nil {
				yield(MirrorState{}, err)
				return
			}
		}
	}
}

// Close stops the mirror, which keeps its last state. It may be called several times.
func (m *Mirror) Close() { m.stop(ErrMirrorClosed) }

func (m *Mirror) waitForChange(ctx context.Context, seen *publication) error {
	select {
	case <-seen.changed:
	case <-ctx.Done():
	case <-m.ctx.Done():
	}

	if err := m.client.interrupted(ctx); err != nil {
		return err
	}
	return context.Cause(m.ctx)
}

// follow opens streams until the mirror stops, or fails before its first state. It returns the reason.
func (m *Mirror) follow(prefix string) error {
	failures := outage{client: m.client, key: prefix}
	for {
		err := m.followStream(&failures)
		if errors.Is(err, ErrCompacted) {
			err = m.client.sleep(m.ctx, failures.delays.next(err))
		} else {
			err = failures.wait(m.ctx, err)
		}
		if err == nil {
			continue
		}

		if m.latest.Load().receivedAt.IsZero() || m.client.interruption(m.ctx) != nil {
			return err
		}
		m.client.warn(m.ctx, "the mirror is out of date", prefix, err)
		failures.end()
		if err := m.client.sleep(m.ctx, mirrorRetryDelay); err != nil {
			return err
		}
	}
}

// followStream builds the records anew from one stream, and publishes them at each bookmark.
func (m *Mirror) followStream(failures *outage) error {
	var records *recordTree
	isFirst := true
	return failures.stream(m.ctx, url.Values{"prefix": {failures.key}, "initial": {"true"}}, func(e event) error {
		switch {
		case e.Type == ChangePut && e.Item != nil:
			records = records.with((*Record)(e.Item))
		case e.isRemoval():
			records = records.without(e.Key)
		case e.Type == eventBookmark && !e.Whole:
			return fmt.Errorf("kvfleet: %w: the member is too old for a mirror: upgrade the cluster", ErrUnexpectedResponse)
		case e.Type == eventBookmark:
			// A reconnection alone is no change.
			if previous := m.Latest().records; isFirst && haveSameRecords(records, previous) {
				records = previous
			}
			isFirst = false
			m.publish(MirrorState{Revision: e.Revision, records: records})
		}
		return nil
	})
}

func haveSameRecords(a, b *recordTree) bool {
	return a.len() == b.len() && a.walk(func(record *Record) bool { return isSameWrite(record, b.get(record.Key)) })
}

func (m *Mirror) publish(state MirrorState) {
	previous := m.latest.Load()
	next := &publication{state: state, receivedAt: time.Now(), changed: previous.changed}
	if previous.receivedAt.IsZero() || state.records != previous.state.records {
		next.changed = make(chan struct{})
		defer close(previous.changed)
	}
	m.latest.Store(next)
}
