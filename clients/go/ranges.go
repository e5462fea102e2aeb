package kvfleet

import (
	"context"
	"net/http"
)

// WithDryRun makes [Client.DeleteRange] only count the records.
func WithDryRun() Option { return parameter("WithDryRun", "dry_run", "true") }

// WithAllKeys confirms that [Client.DeleteRange] with an empty prefix deletes every record of the tenant.
func WithAllKeys() Option { return parameter("WithAllKeys", "all", "true") }

// RangeResult is the result of [Client.DeleteRange].
type RangeResult struct {
	// Deleted is the number of deleted records. It is 0 with InProgress.
	Deleted int64 `json:"deleted"`
	// WouldDelete is the number of records, with [WithDryRun].
	WouldDelete int64 `json:"would_delete"`
	// Revision is 0 if there was nothing to delete.
	Revision uint64 `json:"revision"`
	// InProgress reports that the records are invisible, but still being removed. See [Client.DeleteProgress].
	InProgress bool `json:"-"`
}

// DeleteRange atomically deletes all records with a prefix. An empty prefix needs [WithAllKeys].
//
// Options: [WithDryRun], [WithAllKeys], [WithAckAll], [WithIdempotencyKey].
func (c *Client) DeleteRange(ctx context.Context, prefix string, opts ...Option) (RangeResult, error) {
	r := newWrite(http.MethodDelete, "keys")
	r.query.Set("prefix", prefix)
	if err := collect("DeleteRange", opts, []string{"WithDryRun", "WithAllKeys"}, requestOptions).applyTo(r); err != nil {
		return RangeResult{}, err
	}
	r.isWrite = !r.query.Has("dry_run")

	resp, err := c.send(ctx, r)
	if err != nil {
		return RangeResult{}, err
	}
	result := RangeResult{InProgress: resp.status == http.StatusAccepted}
	err = resp.decode(&result)
	return result, err
}

// RangeProgress is the result of [Client.DeleteProgress].
type RangeProgress struct {
	// Left is the number of records that are not removed yet.
	Left int64 `json:"left"`
	// More reports that the server stopped counting at Left.
	More bool `json:"more"`
}

// DeleteProgress returns the progress of the range delete that took this revision.
func (c *Client) DeleteProgress(ctx context.Context, revision uint64) (RangeProgress, error) {
	var progress RangeProgress
	err := c.call(ctx, newRead(http.MethodGet, "deletions/"+formatRevision(revision)), &progress)
	return progress, err
}
