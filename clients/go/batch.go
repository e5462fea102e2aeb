package kvfleet

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"
)

// OpResult is the result of one [Op].
type OpResult struct {
	Key string `json:"key"`
	// Status is the HTTP status that the operation alone would have had.
	Status int `json:"status"`
	// Revision is 0 if the operation changed nothing.
	Revision uint64 `json:"revision"`
	// Code and Detail are set if [Client.BatchEach] skipped the operation.
	Code   Code   `json:"code"`
	Detail string `json:"detail"`
	// Value is the new value of a counter.
	Value int64 `json:"value,string"`
	// Length is the new length of a list, and Values has its popped elements.
	Length int      `json:"count"`
	Values []string `json:"values"`
}

// BatchResult is the result of [Client.Batch] and [Client.BatchEach].
type BatchResult struct {
	// Revision is that of the last change, or 0 if nothing changed.
	Revision uint64 `json:"revision"`
	// Results has one entry for each operation.
	Results []OpResult `json:"results"`
	// Updated has the keys that changed.
	Updated []string `json:"updated"`
}

// Batch applies all operations atomically and in order. If one is rejected, nothing changes, and [Error.Pointer] names it.
//
// Options: [If], [WithAckAll], [WithIdempotencyKey].
func (c *Client) Batch(ctx context.Context, ops []Op, opts ...Option) (BatchResult, error) {
	return c.batch(ctx, map[string]any{"atomic": true}, ops, collect("Batch", opts, batchOptions, requestOptions))
}

// BatchEach applies each operation that is not rejected. Check the Code of each result.
//
// Options: [If], [WithAckAll], [WithIdempotencyKey].
func (c *Client) BatchEach(ctx context.Context, ops []Op, opts ...Option) (BatchResult, error) {
	return c.batch(ctx, map[string]any{"atomic": false}, ops, collect("BatchEach", opts, batchOptions, requestOptions))
}

func (c *Client) batch(ctx context.Context, body map[string]any, ops []Op, o *options) (BatchResult, error) {
	body["ops"] = o.operations("ops", ops)
	if len(o.conditions) > 0 {
		body["if"] = o.conditionBodies(o.conditions)
	}

	r := newWrite(http.MethodPost, "batch")
	if err := cmp.Or(o.applyTo(r), r.setJSON(body)); err != nil {
		return BatchResult{}, err
	}

	var result BatchResult
	err := c.call(ctx, r, &result)
	return result, err
}

// Txn is a transaction. It applies Then if all conditions in If hold, and Else otherwise.
type Txn struct {
	If   []Condition
	Then []Op
	Else []Op
}

// TxnResult is the result of [Client.Txn].
type TxnResult struct {
	// Succeeded reports that the conditions held, so Then was applied.
	Succeeded bool `json:"succeeded"`
	// Revision is that of the last change, or 0 if nothing changed.
	Revision uint64 `json:"revision"`
	// Results has one entry for each operation of the applied branch.
	Results []OpResult `json:"results"`
}

// Txn applies one branch of a transaction atomically. A condition that does not hold is no error, so check Succeeded.
//
// Options: [WithAckAll], [WithIdempotencyKey].
func (c *Client) Txn(ctx context.Context, txn Txn, opts ...Option) (TxnResult, error) {
	o := collect("Txn", opts, requestOptions)
	body := map[string]any{"if": o.conditionBodies(txn.If), "then": o.operations("Then", txn.Then), "else": o.operations("Else", txn.Else)}

	r := newWrite(http.MethodPost, "txn")
	if err := cmp.Or(o.applyTo(r), r.setJSON(body)); err != nil {
		return TxnResult{}, err
	}

	var result TxnResult
	err := c.call(ctx, r, &result)
	return result, err
}

// operations returns the JSON of ops, and records the first invalid one.
func (o *options) operations(name string, ops []Op) []operation {
	bodies := make([]operation, len(ops))
	for index, op := range ops {
		if op.err != nil && o.err == nil {
			o.fail(fmt.Errorf("%s[%d]: %w", name, index, op.err))
		}
		bodies[index] = op.body
	}
	return bodies
}

// Snapshot is the result of [Client.GetMany].
type Snapshot struct {
	// Records has the records that exist, in the order of the request.
	Records []Record
	// Left has the keys that did not fit in one response. It is empty in the result of [Client.GetMany], which reads them too.
	Left     []string
	Revision uint64
}

const (
	// firstResponseBytes limits the first response of GetMany. A member reserves that much memory, however small the records are.
	firstResponseBytes = 1 << 20
	maxResponseBytes   = 8 << 20
)

// GetMany reads up to 1,000 records at one revision.
// More than 8 MiB take several requests, and fail with the code revision-compacted if a record changes before it is read.
//
// Options: [WithConsistency], [WithMaxStaleness], [WithMinRevision].
func (c *Client) GetMany(ctx context.Context, keys []string, opts ...Option) (Snapshot, error) {
	read := func(keys []string, maxBytes int, revision string) (Snapshot, error) {
		r, err := getManyRequest(keys, opts...)
		if err != nil {
			return Snapshot{}, err
		}
		r.query.Set("max_bytes", strconv.Itoa(maxBytes))
		if revision != "" {
			r.query.Set("revision", revision)
		}
		return snapshot(c.send(ctx, r))
	}

	found, err := read(keys, firstResponseBytes, "")
	if len(found.Left) > 0 {
		// Start again, because concurrent writes cannot fail a single response.
		found, err = read(keys, maxResponseBytes, "")
	}

	for len(found.Left) > 0 {
		rest, err := read(found.Left, maxResponseBytes, formatRevision(found.Revision))
		if err != nil {
			return Snapshot{}, err
		}
		found.Records = append(found.Records, rest.Records...)
		found.Left = rest.Left
	}
	return found, err
}

func getManyRequest(keys []string, opts ...Option) (*request, error) {
	r := newRead(http.MethodPost, "batch/get")
	body := map[string][]string{"keys": append([]string{}, keys...)}
	return r, cmp.Or(collect("GetMany", opts, readOptions).applyTo(r), checkUTF8("a key", keys...), r.setJSON(body))
}

func snapshot(resp *response, err error) (Snapshot, error) {
	if err != nil {
		return Snapshot{}, err
	}

	var sent struct {
		Items    []decodedRecord `json:"items"`
		Left     []string        `json:"left"`
		Revision uint64          `json:"revision"`
	}
	if err := resp.decode(&sent); err != nil {
		return Snapshot{}, err
	}
	return Snapshot{Records: records(sent.Items), Left: sent.Left, Revision: sent.Revision}, nil
}
