package kvfleet

import (
	"bufio"
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"
)

// streamSilence is the time after which a stream counts as dead. A member sends a bookmark at least every 2 seconds.
const streamSilence = 5 * time.Second

// The events that are not changes.
const (
	eventBookmark ChangeType = "bookmark"
	eventEnd      ChangeType = "end"
)

// errStopped ends a stream whose consumer needs no more events.
var errStopped = errors.New("kvfleet: the iteration was stopped")

// event is one line of a stream.
type event struct {
	Type         ChangeType     `json:"type"`
	Key          string         `json:"key"`
	Revision     uint64         `json:"revision"`
	Time         time.Time      `json:"time"`
	Item         *decodedRecord `json:"item"`
	ValueOmitted bool           `json:"value_omitted"`
	// Initial marks an event that gives the state of a record, and is not a change.
	Initial bool `json:"initial"`
	// Whole marks a bookmark at which the events so far add up to a state of the store.
	Whole   bool   `json:"whole"`
	Problem *Error `json:"problem"`
}

func (e event) isRemoval() bool {
	return e.Type == ChangeDelete || e.Type == ChangeExpire || e.Type == ChangeEvict
}

// stream opens one stream of the change feed, and passes its events to handle. It returns the error of the stream or of handle.
func (o *outage) stream(ctx context.Context, query url.Values, handle func(event) error) error {
	// The initial records come from the member's own data, which may lag. They are complete only once they have every acknowledged write.
	var current uint64
	if query.Has("initial") {
		barrier := scanRequest(query.Get("prefix") + query.Get("key"))
		barrier.query.Set("consistency", string(Linearizable))
		barrier.query.Set("keys_only", "true")
		barrier.query.Set("limit", "1")
		page, err := decodePage(o.client.attempt(ctx, barrier, o.client.timeouts()))
		if err != nil {
			return err
		}
		current = page.Revision
	}

	r := newRead(http.MethodGet, "changes")
	r.query = query
	r.isStream = true
	r.header.Set("Accept", "application/x-ndjson")
	// A proxy that compresses a stream may hold back its events.
	r.header.Set("Accept-Encoding", "identity")

	resp, err := o.client.attempt(ctx, r, o.client.timeouts())
	if err != nil {
		return err
	}
	defer resp.stream.close()
	resp.stream.silence = max(streamSilence, o.client.config.timeout)

	lines := bufio.NewReader(resp.stream)
	for {
		if resp.body, err = lines.ReadBytes('\n'); err != nil {
			return resp.stream.broken(err)
		}
		if err := o.client.interrupted(ctx); err != nil {
			return err
		}

		var next event
		if err := resp.decode(&next); err != nil {
			return err
		}
		if next.Type == eventEnd && next.Problem != nil {
			next.Problem.endsStream = true
			return resp.stream.rejected(next.Problem)
		}

		if next.Type == eventBookmark && next.Revision < current {
			continue
		}

		// Initial records are no progress, because the next stream starts with them again.
		if !next.Initial {
			o.end()
		}
		if err := handle(next); err != nil {
			return err
		}
	}
}
