package kvfleet

import (
	"context"
	"errors"
	"iter"
	"maps"
	"net/url"
	"slices"
	"time"
)

// ChangeType is the type of a [Change]. Later servers may add types.
type ChangeType string

// The types of changes.
const (
	ChangePut    ChangeType = "put"
	ChangeDelete ChangeType = "delete"
	ChangeExpire ChangeType = "expire"
	ChangeEvict  ChangeType = "evict"
	// ChangeSynced follows the last record of [WithInitial]. It has no key.
	ChangeSynced ChangeType = "synced"
)

// Change is an event of [Client.Changes].
type Change struct {
	Type     ChangeType
	Key      string
	Revision uint64
	Time     time.Time
	// Record is the written record of a put. Check ValueOmitted before you use its Value.
	Record *Record
	// ValueOmitted marks a put whose Record.Value is nil, although the record has a value.
	// That happens for a large list or collection. It may also happen if the put left a value above 1 KiB unchanged.
	ValueOmitted bool
	// Resume is the revision to pass to [WithSince], to continue after this change. It is 0 before [ChangeSynced].
	Resume uint64
}

// WithSince starts [Client.Changes] after this revision.
func WithSince(revision uint64) Option {
	return Option{"WithSince", func(o *options) { o.since = &revision }}
}

// WithInitial starts [Client.Changes] with a put for each existing record, followed by [ChangeSynced].
func WithInitial() Option {
	return Option{"WithInitial", func(o *options) { o.initial = true }}
}

// WithExactKey makes [Client.Changes] follow only the key that equals its prefix.
func WithExactKey() Option {
	return Option{"WithExactKey", func(o *options) { o.exactKey = true }}
}

// Changes iterates over the changes of the records with a prefix, once each and in order.
// By default, it starts when the loop starts. It resumes after broken connections. For a local copy, use [Client.Mirror].
//
// The iteration ends only with an error: that of the context, [ErrClosed], [ErrUnreachable], or a rejection by the server.
// After [ErrCompacted], the history lacks some changes, so start again with [WithInitial].
//
// Options: [WithExactKey], and [WithSince] or [WithInitial].
func (c *Client) Changes(ctx context.Context, prefix string, opts ...Option) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		o := collect("Changes", opts, []string{"WithSince", "WithInitial", "WithExactKey"})
		if o.initial && o.since != nil {
			o.fail(invalid("WithInitial starts with the current records: omit WithSince"))
		}
		if o.err != nil {
			yield(Change{}, o.err)
			return
		}

		reader := changeReader{yield: yield, since: o.since}
		if o.initial {
			reader.initial = map[string]initialRecord{}
		}

		failures := outage{client: c, key: prefix}
		for {
			err := failures.stream(ctx, reader.nextQuery(prefix, o), reader.handle)
			if errors.Is(err, errStopped) {
				return
			}
			if err := failures.wait(ctx, err); err != nil {
				yield(Change{}, err)
				return
			}
		}
	}
}

// changeReader joins successive streams without a gap or a duplicate.
type changeReader struct {
	yield func(Change, error) bool
	// since is the position of the next stream. It is nil until the first bookmark, unless the caller has set it.
	since *uint64
	last  Change
	// initial has the records that were yielded so far. It is nil without WithInitial, and after ChangeSynced.
	initial map[string]initialRecord
	// streams counts the streams that were opened.
	streams int
}

type initialRecord struct {
	revision uint64
	// stream is the last one that had the record.
	stream int
}

func (r *changeReader) nextQuery(filter string, o *options) url.Values {
	r.streams++
	query := url.Values{"prefix": {filter}}
	if o.exactKey {
		query = url.Values{"key": {filter}}
	}

	if r.since != nil {
		query.Set("since", formatRevision(*r.since))
	} else if o.initial {
		query.Set("initial", "true")
	}
	return query
}

func (r *changeReader) handle(e event) error {
	change := Change{Type: e.Type, Key: e.Key, Revision: e.Revision, Time: e.Time, Record: (*Record)(e.Item), ValueOmitted: e.ValueOmitted}
	if r.initial != nil {
		return r.handleInitial(e, change)
	}
	if e.Initial {
		// The feed also has the change itself.
		return nil
	}

	r.since = &e.Revision
	// A stream that resumes between an expiry and the put that replaced the record repeats the expiry.
	isRepeated := e.Type == r.last.Type && e.Revision == r.last.Revision && e.Key == r.last.Key
	if e.Type == eventBookmark || isRepeated {
		return nil
	}
	change.Resume = e.Revision
	return r.emit(change)
}

// handleInitial handles an event before the first bookmark.
//
// A stream that breaks until then starts again with all records. The reader omits those that it has already yielded.
// At the bookmark, it yields a delete for each record that only an earlier stream had.
func (r *changeReader) handleInitial(e event, change Change) error {
	if e.Type == eventBookmark {
		return r.finishInitial(e.Revision)
	}

	known, isKnown := r.initial[e.Key]
	isNew := known.revision != e.Revision
	if e.isRemoval() {
		isNew = isKnown
		delete(r.initial, e.Key)
	} else {
		r.initial[e.Key] = initialRecord{revision: e.Revision, stream: r.streams}
	}

	if !isNew {
		return nil
	}
	return r.emit(change)
}

func (r *changeReader) finishInitial(revision uint64) error {
	maps.DeleteFunc(r.initial, func(_ string, record initialRecord) bool { return record.stream == r.streams })
	for _, key := range slices.Sorted(maps.Keys(r.initial)) {
		if err := r.emit(Change{Type: ChangeDelete, Key: key, Revision: revision}); err != nil {
			return err
		}
	}

	r.initial = nil
	r.since = &revision
	return r.emit(Change{Type: ChangeSynced, Revision: revision, Resume: revision})
}

func (r *changeReader) emit(change Change) error {
	r.last = change
	if !r.yield(change, nil) {
		return errStopped
	}
	return nil
}
