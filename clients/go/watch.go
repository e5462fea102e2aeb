package kvfleet

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"maps"
)

// State is the state of a watched key.
type State struct {
	// Record is nil while the key is absent.
	Record *Record
	// Revision is that of the record. For an absent key, it is that of the removal or of the read.
	Revision uint64
}

// Watch iterates over the states of one key: first the current state, and then one for each change, in order.
//
// It resumes after broken connections. If the history lacks some changes, it continues with the current state.
// It does the same after a change of a large list or collection, whose value is not in the history.
//
// The iteration ends only with an error: that of the context, [ErrClosed], [ErrUnreachable], or a rejection by the server.
func (c *Client) Watch(ctx context.Context, key string) iter.Seq2[State, error] {
	return func(yield func(State, error) bool) {
		w := c.newWatcher(key)
		for {
			state, err := w.next(ctx)
			if !yield(state.clone(), err) || err != nil {
				return
			}
		}
	}
}

// clone lets the caller modify a state, while the watcher keeps it for the next change.
func (s State) clone() State {
	if s.Record != nil {
		record := *s.Record
		record.Value = bytes.Clone(record.Value)
		record.Meta = maps.Clone(record.Meta)
		s.Record = &record
	}
	return s
}

func (s State) equals(other State) bool {
	if s.Record == nil || other.Record == nil {
		return s.Record == other.Record
	}
	return s.Revision == other.Revision && bytes.Equal(s.Record.Value, other.Record.Value)
}

// watcher turns the feed of a key into its states.
type watcher struct {
	feed
	// last is the state that was returned last, or nil.
	last    *State
	pending []Change
	// needsRead is set while the feed cannot provide the next state.
	needsRead bool
	// gapDelays slows the reads of a key whose feed keeps responding with 410.
	gapDelays backoff
}

func (c *Client) newWatcher(key string) *watcher {
	return &watcher{client: c, filter: key, isExact: true, needsRead: true}
}

// next waits for a state that differs from the last one.
func (w *watcher) next(ctx context.Context) (State, error) {
	for {
		if err := w.client.interrupted(ctx); err != nil {
			return State{}, err
		}

		state, err := w.advance(ctx)
		if err != nil {
			return State{}, err
		}
		if state != nil && (w.last == nil || !state.equals(*w.last)) {
			w.last = state
			return *state, nil
		}
	}
}

// advance takes one step, which may produce a state.
func (w *watcher) advance(ctx context.Context) (*State, error) {
	if w.needsRead {
		state, err := w.read(ctx)
		return &state, err
	}

	if len(w.pending) > 0 {
		change := w.pending[0]
		w.pending = w.pending[1:]
		return w.apply(change), nil
	}

	changes, err := w.poll(ctx)
	if errors.Is(err, ErrCompacted) {
		w.needsRead = true
		return nil, w.client.sleep(ctx, w.gapDelays.next(err))
	}
	w.gapDelays = backoff{}
	w.pending = changes
	return nil, err
}

// read returns the current state, and moves the feed to it.
func (w *watcher) read(ctx context.Context) (state State, err error) {
	err = w.retry(ctx, func() (err error) {
		var revision uint64
		if state, revision, err = w.client.readState(ctx, w.filter, stepTimeouts); err == nil {
			w.through = revision
			w.pending = nil
			w.needsRead = false
		}
		return err
	})
	return state, err
}

// apply returns the state after a change. It returns nil if that needs a read.
func (w *watcher) apply(change Change) *State {
	switch change.Type {
	case ChangeDelete, ChangeExpire, ChangeEvict:
		return &State{Revision: change.Revision}
	case ChangePut:
		record := change.Record
		if record != nil && record.Value == nil && !record.isCollection && w.last.Record != nil {
			// Only the metadata or expiry has changed.
			record.Value = w.last.Record.Value
		}
		if record != nil && record.Value != nil {
			return &State{Record: record, Revision: change.Revision}
		}
	}

	w.needsRead = true
	return nil
}

// readState makes one linearizable read. It also returns the revision of the store at that moment.
func (c *Client) readState(ctx context.Context, key string, limits timeouts) (State, uint64, error) {
	r, err := getManyRequest([]string{key}, WithConsistency(Linearizable))
	if err != nil {
		return State{}, 0, err
	}

	read, err := snapshot(c.attempt(ctx, r, limits))
	if len(read.Records) == 0 {
		return State{Revision: read.Revision}, read.Revision, err
	}
	return State{Record: &read.Records[0], Revision: read.Records[0].Revision}, read.Revision, nil
}
