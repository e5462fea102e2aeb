package kvfleet

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
)

// PatchResult is the result of [Client.Update] and [Client.Patch].
type PatchResult struct {
	Revision uint64
	// Record is the record after the change. It is nil if the server could not read it back.
	Record *Record
}

// PatchStep is one step of a JSON Patch (RFC 6902).
type PatchStep struct {
	// Op is add, remove, replace, move, copy or test.
	Op   string `json:"op"`
	Path string `json:"path"`
	From string `json:"from"`
	// Value is encoded by encoding/json. nil is the JSON value null.
	Value any `json:"value"`
}

// WithMergePatch changes fields of a JSON document (RFC 7396). The patch is a map or struct, and a null removes its field.
func WithMergePatch(patch any) Option {
	return Option{"WithMergePatch", func(o *options) {
		o.setPatch("application/merge-patch+json", patch)
		if o.patch != nil && !bytes.HasPrefix(o.patch, []byte("{")) {
			o.fail(invalid("WithMergePatch needs a JSON object, such as a map or a json.RawMessage: to replace the document, use Update"))
		}
	}}
}

// WithJSONPatch applies steps to a JSON document (RFC 6902). If one fails, nothing changes.
func WithJSONPatch(steps ...PatchStep) Option {
	return Option{"WithJSONPatch", func(o *options) { o.setPatch("application/json-patch+json", append([]PatchStep{}, steps...)) }}
}

func (o *options) setPatch(mediaType string, patch any) {
	if o.patchType != "" {
		o.fail(invalid("Patch accepts only one WithMergePatch or WithJSONPatch"))
	}

	encoded, err := encodeJSON(patch)
	o.fail(err)
	o.patchType = mediaType
	o.patch = encoded
}

// Patch changes a part of an existing record, or fails with [ErrNotFound]. With only [WithTTL], it extends a record's life.
//
// Options: [WithMergePatch], [WithJSONPatch], [WithTTL], [WithMeta], [IfRevision], [WithTimestamp], [WithAckAll], [WithIdempotencyKey].
func (c *Client) Patch(ctx context.Context, key string, opts ...Option) (PatchResult, error) {
	o := collect("Patch", opts, conditionOptions, requestOptions, []string{"WithMergePatch", "WithJSONPatch", "WithTTL", "WithMeta"})
	o.contentType = o.patchType
	return c.patch(ctx, key, o.patch, o)
}

// Update replaces the value of an existing record, or fails with [ErrNotFound]. The record keeps its kind, metadata and expiry.
//
// Options: those of [Client.Put].
func (c *Client) Update(ctx context.Context, key string, value Value, opts ...Option) (PatchResult, error) {
	o := collect("Update", opts, conditionOptions, recordOptions, requestOptions)
	o.fail(value.err)
	if value.kind == KindJSON && o.contentType == "" {
		o.kind = cmp.Or(o.kind, KindJSON)
	}
	if len(value.data) > 0 || o.contentType != "" || o.kind != "" {
		return c.replace(ctx, key, value.data, o)
	}

	// An empty body without a media type or a kind would leave the value unchanged. Two kinds can be empty.
	o.kind = KindString
	result, err := c.patch(ctx, key, nil, o)
	if needsOtherKind(err, ErrKindMismatch) {
		o.kind = KindBytes
		return c.patch(ctx, key, nil, o)
	}
	return result, err
}

// replace repeats the request with the kind json if the server requires that to remove fields of a document.
func (c *Client) replace(ctx context.Context, key string, body []byte, o *options) (PatchResult, error) {
	result, err := c.patch(ctx, key, body, o)
	if needsOtherKind(err, "unsupported-media-type") && o.kind == "" && json.Valid(body) {
		o.kind = KindJSON
		return c.patch(ctx, key, body, o)
	}
	return result, err
}

// needsOtherKind reports whether an update had no effect, and failed with code. With the caller's key, the other kind may be stored already.
func needsOtherKind(err error, code Code) bool {
	return !errors.Is(err, ErrOutcomeUnknown) && (errors.Is(err, code) || errors.Is(err, Code("idempotency-mismatch")))
}

func (c *Client) patch(ctx context.Context, key string, body []byte, o *options) (PatchResult, error) {
	r := newWrite(http.MethodPatch, "keys").withKey(key)
	r.body = body
	if err := o.applyRecordTo(r); err != nil {
		return PatchResult{}, err
	}

	resp, err := c.send(ctx, r)
	if err != nil {
		return PatchResult{}, err
	}
	revision, err := resp.writeRevision()
	if err != nil || resp.status == http.StatusNoContent {
		return PatchResult{Revision: revision}, err
	}

	var record decodedRecord
	if err := resp.decode(&record); err != nil {
		return PatchResult{}, err
	}
	return PatchResult{Revision: revision, Record: (*Record)(&record)}, nil
}
