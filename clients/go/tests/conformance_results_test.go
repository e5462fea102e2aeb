package tests

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"unicode/utf8"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

func describe[T any](result T, err error) (any, error) {
	return plain(result), err
}

func describeFirst[T any](count int64, sequence iter.Seq2[T, error]) (any, error) {
	var first []any
	for element, err := range sequence {
		if err != nil {
			return nil, err
		}
		if first = append(first, plain(element)); int64(len(first)) == count {
			break
		}
	}
	return first, nil
}

// plain returns a result as the scenarios write it. They have null where Go has a zero value.
func plain[T any](result T) any {
	switch r := any(result).(type) {
	case []byte:
		if r == nil {
			return nil
		}
		if utf8.Valid(r) {
			return string(r)
		}
		return object{"bytes": each(r, func(b byte) int { return int(b) })}
	case []string:
		return append([]string{}, r...)
	case *kvfleet.Record:
		if r == nil {
			return nil
		}
		return plain(*r)
	case kvfleet.Record:
		return object{
			"key": r.Key, "kind": r.Kind, "value": plain(r.Value), "content_type": orNull(r.ContentType), "meta": r.Meta,
			"revision": r.Revision, "create_revision": r.CreateRevision, "expires_at": orNull(r.ExpiresAt), "count": orNull(r.Count),
		}
	case kvfleet.Item:
		return object{"value": plain(r.Value), "content_type": r.ContentType, "revision": r.Revision, "staleness": orNull(r.Staleness)}
	case kvfleet.WriteResult:
		return object{"revision": r.Revision, "created": r.Created}
	case kvfleet.PatchResult:
		return object{"revision": r.Revision, "record": plain(r.Record)}
	case kvfleet.CounterResult:
		return object{"revision": r.Revision, "value": r.Value}
	case kvfleet.ListResult:
		return object{"revision": r.Revision, "count": r.Length, "values": plain(r.Values)}
	case kvfleet.Snapshot:
		return object{"revision": r.Revision, "items": each(r.Records, plain), "left": plain(r.Left)}
	case kvfleet.Page:
		return object{"revision": r.Revision, "items": each(r.Records, plain), "prefixes": plain(r.Prefixes), "cursor": orNull(r.Cursor)}
	case kvfleet.OpResult:
		return object{
			"key": r.Key, "status": r.Status, "revision": orNull(r.Revision), "code": orNull(r.Code),
			"value": fmt.Sprint(r.Value), "count": r.Length, "values": r.Values,
		}
	case kvfleet.BatchResult:
		return object{"revision": orNull(r.Revision), "results": each(r.Results, plain), "updated": r.Updated}
	case kvfleet.TxnResult:
		return object{"revision": orNull(r.Revision), "results": each(r.Results, plain), "succeeded": r.Succeeded}
	case kvfleet.RangeResult:
		return object{"revision": orNull(r.Revision), "deleted": r.Deleted, "would_delete": r.WouldDelete}
	case kvfleet.Change:
		return object{"revision": r.Revision, "kind": r.Type, "key": r.Key, "item": plain(r.Record)}
	case kvfleet.MirrorState:
		return object{"items": each(slices.Collect(r.All()), plain)}
	case kvfleet.State:
		return object{"revision": r.Revision, "item": plain(r.Record)}
	case kvfleet.Identity:
		return object{"tenant": r.Tenant, "scope": r.Scope, "expires_at": orNull(r.ExpiresAt)}
	}
	panic(fmt.Sprintf("the Go runner cannot describe a %T", result))
}

func describeError(err error) object {
	var e *kvfleet.Error
	if !errors.As(err, &e) {
		return nil
	}

	outcome := "not-applied"
	if e.OutcomeUnknown {
		outcome = "unknown"
	}
	return object{
		"code": e.Code, "status": e.Status, "retryable": e.Retryable, "outcome": outcome, "pointer": e.Pointer,
		"current_revision": e.CurrentRevision, "current_timestamp": e.CurrentTimestamp, "limit": e.Limit,
	}
}

func orNull[T comparable](value T) any {
	var zero T
	if value == zero {
		return nil
	}
	return value
}
