package kvfleet

import (
	"context"
	"net/http"
	"time"
)

// pollWait is short, so that a connection without any response is replaced soon.
const pollWait = 10 * time.Second

// feed makes the long polls of a watch, of Changes, or of a wait for a lock.
type feed struct {
	outage
	// filter is a prefix, or a whole key if isExact is set.
	filter  string
	isExact bool
	// through is the revision up to which the feed has returned all changes.
	through uint64
}

// seekToPresent skips the changes that have already happened.
func (f *feed) seekToPresent(ctx context.Context) error {
	return f.retry(ctx, func() error {
		r := f.request()
		r.query.Set("timeout", "0s")
		_, err := f.fetch(ctx, r, stepTimeouts)
		return err
	})
}

// poll waits for the next changes. It may return none.
func (f *feed) poll(ctx context.Context) (changes []Change, err error) {
	err = f.retry(ctx, func() error {
		// After a failure, a short poll shows soon that the outage is over.
		wait := pollWait
		if !f.since.IsZero() {
			wait = time.Second
		}

		r := f.request()
		r.query.Set("since", formatRevision(f.through))
		changes, err = f.fetch(ctx, r, timeouts{server: wait, client: wait + defaultServerTimeout})
		return err
	})
	return changes, err
}

func (f *feed) request() *request {
	r := newRead(http.MethodGet, "changes")
	if f.isExact {
		r.query.Set("key", f.filter)
	} else {
		r.query.Set("prefix", f.filter)
	}
	return r
}

func (f *feed) fetch(ctx context.Context, r *request, limits timeouts) ([]Change, error) {
	resp, err := f.client.attempt(ctx, r, limits)
	if err != nil {
		return nil, err
	}

	var sent struct {
		Changes []struct {
			Type     ChangeType     `json:"type"`
			Key      string         `json:"key"`
			Revision uint64         `json:"revision"`
			Time     time.Time      `json:"time"`
			Item     *decodedRecord `json:"item"`
		} `json:"changes"`
		Revision *uint64 `json:"revision"`
	}
	if err := resp.decode(&sent); err != nil {
		return nil, err
	}
	if sent.Revision == nil {
		return nil, resp.unexpected("the changes have no revision")
	}

	var changes []Change
	for _, one := range sent.Changes {
		changes = append(changes, Change{Type: one.Type, Key: one.Key, Revision: one.Revision, Time: one.Time, Record: (*Record)(one.Item)})
	}
	f.through = *sent.Revision
	return changes, nil
}
