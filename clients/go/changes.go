package kvfleet

import (
	"context"
	"iter"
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
	// Record is the written record of a put. Its Value is nil for a large list or collection.
	// It may also be nil if the put left a value above 1 KiB unchanged.
	Record *Record
	// Resume is the revision to pass to [WithSince], to continue after this change. It is 0 until the initial records are consistent.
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
// By default, it starts when the loop starts. It resumes after broken connections.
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

		reader := changeReader{client: c, filter: prefix, isExact: o.exactKey}
		for changes, err := range reader.batches(ctx, o) {
			for _, change := range changes {
				if err = c.interrupted(ctx); err != nil {
					break
				}
				if !yield(change, nil) {
					return
				}
			}
			if err != nil {
				yield(Change{}, err)
				return
			}
		}
	}
}

// changeReader joins a scan and the feed without a gap or a duplicate.
//
// It notes the feed's position, scans, and then follows the feed from that position. The scan may already see later writes.
// The feed repeats those, so the reader drops a change unless it is newer than the scanned record.
type changeReader struct {
	feed
	// scanned has the revisions of the records that were written during the scan. newest is the highest revision that the scan saw.
	scanned map[string]uint64
	newest  uint64
}

// batches yields the pages of the scan, and then the results of the polls. The caller stops at the first error.
func (r *changeReader) batches(ctx context.Context, o *options) iter.Seq2[[]Change, error] {
	return func(yield func([]Change, error) bool) {
		if o.since != nil {
			r.through = *o.since
		} else if err := r.seekToPresent(ctx); err != nil {
			yield(nil, err)
			return
		}

		if o.initial && !r.scan(ctx, yield) {
			return
		}
		for yield(r.next(ctx)) {
		}
	}
}

// scan yields the initial records, and reports whether the iteration continues.
func (r *changeReader) scan(ctx context.Context, yield func([]Change, error) bool) bool {
	r.scanned = map[string]uint64{}
	request := scanRequest(r.filter)
	if r.isExact {
		// A key is the first one that has itself as a prefix.
		request.query.Set("limit", "1")
	}

	for {
		var page Page
		err := r.retry(ctx, func() (err error) {
			page, err = decodePage(r.client.attempt(ctx, request, stepTimeouts))
			return err
		})

		var puts []Change
		for _, record := range page.Records {
			if r.isExact && record.Key != r.filter {
				continue
			}
			if record.Revision > r.through {
				r.scanned[record.Key] = record.Revision
				r.newest = max(r.newest, record.Revision)
			}
			puts = append(puts, Change{Type: ChangePut, Key: record.Key, Revision: record.Revision, Time: record.UpdatedAt, Record: &record})
		}
		if !yield(puts, err) {
			return false
		}

		if page.Cursor == "" || r.isExact {
			return yield([]Change{{Type: ChangeSynced, Revision: r.through, Resume: r.resumeAt(r.through)}}, nil)
		}
		request.query.Set("cursor", page.Cursor)
	}
}

func (r *changeReader) next(ctx context.Context) ([]Change, error) {
	changes, err := r.poll(ctx)

	var fresh []Change
	for _, change := range changes {
		// An expiry may share the revision of the record that it removes.
		scanned := r.scanned[change.Key]
		if change.Revision > scanned || (change.Revision == scanned && change.Type != ChangePut) {
			change.Resume = r.resumeAt(change.Revision)
			fresh = append(fresh, change)
		}
	}

	if r.through >= r.newest {
		r.scanned = nil
	}
	return fresh, err
}

// resumeAt returns 0 while a new feed from this revision would repeat changes that the scan has covered.
func (r *changeReader) resumeAt(revision uint64) uint64 {
	if revision < r.newest {
		return 0
	}
	return revision
}
