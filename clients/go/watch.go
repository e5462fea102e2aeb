package kvfleet

import (
	"context"
	"errors"
	"iter"
	"net/url"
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
// It does the same after a change of a large list or collection, whose value is not in the history, and if the store has lost writes.
//
// The iteration ends only with an error: that of the context, [ErrClosed], [ErrUnreachable], or a rejection by the server.
func (c *Client) Watch(ctx context.Context, key string) iter.Seq2[State, error] {
	return func(yield func(State, error) bool) {
		failures := outage{client: c, key: key}
		err := failures.watch(ctx, func(state State) bool {
			// The caller may modify its state, while the watcher keeps one for the next change.
			if state.Record != nil {
				state.Record = new(state.Record.clone())
			}
			return yield(state, nil)
		})
		if err != nil {
			yield(State{}, err)
		}
	}
}

// keyRead is the result of a linearizable read.
type keyRead struct {
	state State
	// revision is that of the store.
	revision uint64
}

// watcher turns the feed of a key into its states.
type watcher struct {
	*outage
	visit func(State) bool
	// last is the state that was visited last, or nil.
	last *State
	// through is the revision of the store at which last was current.
	through uint64
	// hasGap is set while the feed cannot continue from through.
	hasGap bool
	// reread is the read before the current stream, until that stream has reached its revision.
	reread *keyRead
}

// watch visits the states of the key. It returns nil when visit returns false.
func (o *outage) watch(ctx context.Context, visit func(State) bool) error {
	w := watcher{outage: o, visit: visit, hasGap: true}
	for {
		err := w.follow(ctx)
		switch {
		case errors.Is(err, errStopped):
			return nil
		case errors.Is(err, ErrCompacted):
			w.hasGap = true
			err = o.client.sleep(ctx, o.delays.next(err))
		default:
			err = o.wait(ctx, err)
		}
		if err != nil {
			return err
		}
	}
}

// follow reads the key, and then follows one stream.
//
// After a reconnection, the stream first delivers the changes that the watcher has missed. They normally lead to the state of the read.
// If they do not, the store has started from older data, and the read corrects the state.
func (w *watcher) follow(ctx context.Context) error {
	read, err := w.read(ctx)
	if err != nil {
		return err
	}

	w.reread = &read
	if w.hasGap || read.revision <= w.through {
		if err := w.adopt(read); err != nil {
			return err
		}
	}

	query := url.Values{"key": {w.key}, "since": {formatRevision(w.through)}}
	return w.stream(ctx, query, func(e event) error { return w.handle(ctx, e) })
}

func (w *watcher) handle(ctx context.Context, e event) error {
	if read := w.reread; read != nil && (e.Revision > read.revision || (e.Revision == read.revision && e.Type == eventBookmark)) {
		if err := w.adopt(*read); err != nil {
			return err
		}
	}
	// An expiry may share the revision of the change before it.
	if e.Revision < w.through || (e.Revision == w.through && e.Type == ChangePut) {
		return nil
	}

	record := (*Record)(e.Item)
	if record != nil && e.ValueOmitted && !record.isCollection && w.last.Record != nil {
		// Only the metadata or expiry has changed.
		record.Value = w.last.Record.Value
	}

	switch {
	case e.Type == eventBookmark:
		w.through = e.Revision
		return nil
	case e.isRemoval(), e.Type == ChangePut && record != nil && record.Value != nil:
		w.through = e.Revision
		return w.emit(State{Record: record, Revision: e.Revision})
	}

	read, err := w.read(ctx)
	if err != nil {
		return err
	}
	return w.adopt(read)
}

// adopt continues from a read.
func (w *watcher) adopt(read keyRead) error {
	w.through = read.revision
	w.hasGap = false
	w.reread = nil
	return w.emit(read.state)
}

func (w *watcher) emit(state State) error {
	isNew := w.last == nil || !isSameWrite(state.Record, w.last.Record)
	w.last = &state
	if isNew && !w.visit(state) {
		return errStopped
	}
	return nil
}

func (w *watcher) read(ctx context.Context) (keyRead, error) {
	return readKey(w.key, func(r *request) (*response, error) { return w.client.attempt(ctx, r, w.client.timeouts()) })
}

// readKey makes a linearizable read with send.
func readKey(key string, send func(*request) (*response, error)) (keyRead, error) {
	r, err := getManyRequest([]string{key}, WithConsistency(Linearizable))
	if err != nil {
		return keyRead{}, err
	}

	found, err := snapshot(send(r))
	read := keyRead{state: State{Revision: found.Revision}, revision: found.Revision}
	if len(found.Records) > 0 {
		read.state = State{Record: &found.Records[0], Revision: found.Records[0].Revision}
	}
	return read, err
}
