package kvfleet

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Item is the result of [Client.Get].
type Item struct {
	// Value is the stored value, byte for byte. A counter is its decimal digits, and a list is a JSON array.
	Value       []byte
	ContentType string
	Revision    uint64
	// Staleness is the member's maximum lag in a [Bounded] or [Any] read.
	Staleness time.Duration
}

// WriteResult is the result of [Client.Put] and [Client.Create].
type WriteResult struct {
	Revision uint64
	// Created reports that the record was absent before.
	Created bool
}

// Get reads a record's value, or fails with [ErrNotFound]. To read its metadata and expiry too, use [Client.GetMany].
//
// Options: [WithConsistency], [WithMaxStaleness], [WithMinRevision].
func (c *Client) Get(ctx context.Context, key string, opts ...Option) (Item, error) {
	r := newRead(http.MethodGet, "keys").withKey(key)
	if err := collect("Get", opts, readOptions).applyTo(r); err != nil {
		return Item{}, err
	}

	resp, err := c.send(ctx, r)
	if err != nil {
		return Item{}, err
	}
	revision, err := resp.recordRevision()
	if err != nil {
		return Item{}, err
	}

	item := Item{Value: resp.body, ContentType: resp.header.Get("Content-Type"), Revision: revision}
	if lag, err := strconv.ParseInt(resp.header.Get("KV-Staleness-Ms"), 10, 64); err == nil {
		item.Staleness = time.Duration(lag) * time.Millisecond
	}
	return item, nil
}

// Put writes a record. It replaces any existing one, including its metadata and expiry.
//
// Options: [WithTTL], [WithMeta], [WithContentType], [WithKind], [IfRevision], [IfAbsent], [IfExists], [WithTimestamp], [WithAckAll],
// [WithIdempotencyKey].
func (c *Client) Put(ctx context.Context, key string, value Value, opts ...Option) (WriteResult, error) {
	r, err := putRequest(key, value, opts...)
	if err != nil {
		return WriteResult{}, err
	}
	return writeResult(c.send(ctx, r))
}

func putRequest(key string, value Value, opts ...Option) (*request, error) {
	o := collect("Put", opts, conditionOptions, recordOptions, requestOptions)
	o.fail(value.err)
	o.contentType = cmp.Or(o.contentType, value.mediaType())

	r := newWrite(http.MethodPut, "keys").withKey(key)
	r.body = value.data
	return r, o.applyRecordTo(r)
}

// Create writes a record that must not exist, or fails with [ErrExists].
//
// Options: [WithTTL], [WithMeta], [WithContentType], [WithKind], [WithTimestamp], [WithAckAll], [WithIdempotencyKey].
func (c *Client) Create(ctx context.Context, key string, value Value, opts ...Option) (WriteResult, error) {
	o := collect("Create", opts, recordOptions, requestOptions, []string{"WithTimestamp"})
	o.fail(checkUTF8("the key", key))
	body := o.valueFields(value)
	body.Key = &key

	r := newWrite(http.MethodPost, "keys")
	if err := cmp.Or(o.applyTo(r), r.setJSON(body)); err != nil {
		return WriteResult{}, err
	}
	return writeResult(c.send(ctx, r))
}

// Delete deletes a record, and reports whether it existed.
//
// Options: [IfRevision], [IfAbsent], [IfExists], [WithTimestamp], [WithAckAll], [WithIdempotencyKey].
func (c *Client) Delete(ctx context.Context, key string, opts ...Option) (existed bool, err error) {
	r := newWrite(http.MethodDelete, "keys").withKey(key)
	if err := collect("Delete", opts, conditionOptions, requestOptions).applyTo(r); err != nil {
		return false, err
	}

	resp, err := c.send(ctx, r)
	if err != nil {
		return false, err
	}
	existed, err = strconv.ParseBool(resp.header.Get("KV-Existed"))
	if err != nil {
		return false, resp.changedHeader("KV-Existed")
	}
	return existed, nil
}

// applyRecordTo is applyTo for a request whose body is the value.
func (o *options) applyRecordTo(r *request) error {
	if o.ttl != nil {
		r.query.Set("ttl", formatDuration(*o.ttl))
	}
	if o.contentType != "" {
		r.header.Set("Content-Type", o.contentType)
	}
	if o.kind != "" {
		r.header.Set("KV-Kind", string(o.kind))
	}

	// One header carries all entries, because proxies drop header names with an underscore or a dot.
	if len(o.meta) > 0 {
		encoded, err := encodeJSON(o.meta)
		o.fail(err)
		r.header.Set("KV-Metadata", strings.ReplaceAll(string(encoded), "\x7f", `\u007f`))
	}
	return o.applyTo(r)
}

func writeResult(resp *response, err error) (WriteResult, error) {
	if err != nil {
		return WriteResult{}, err
	}

	revision, err := resp.writeRevision()
	if err != nil {
		revision, err = resp.recordRevision()
	}
	if err != nil {
		return WriteResult{}, err
	}
	return WriteResult{Revision: revision, Created: resp.status == http.StatusCreated}, nil
}
