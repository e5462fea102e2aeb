package kvfleet

import (
	"bytes"
	"encoding/json"
	"maps"
	"time"
	"unicode/utf8"
)

// Kind is the type of a record. Later servers may add kinds.
type Kind string

// The kinds of records.
const (
	KindString  Kind = "string"
	KindBytes   Kind = "bytes"
	KindJSON    Kind = "json"
	KindCounter Kind = "counter"
	KindList    Kind = "list"
)

// Value is the content of a write. Create it with [Text], [Bytes] or [JSON].
type Value struct {
	kind Kind
	data []byte
	err  error
}

// Text returns a value of the kind string. The text must be UTF-8.
func Text(text string) Value {
	return Value{kind: KindString, data: []byte(text), err: checkUTF8("a Text value", text)}
}

// Bytes returns a value of the kind bytes. It does not copy data, so do not change that while the value is in use.
func Bytes(data []byte) Value {
	return Value{kind: KindBytes, data: data}
}

// JSON returns a value of the kind json, encoded by encoding/json. Pass text that is already encoded as a [json.RawMessage].
func JSON(document any) Value {
	switch encoded := document.(type) {
	case json.RawMessage:
		return Value{kind: KindJSON, data: encoded}
	case []byte:
		return Value{err: invalid("JSON would store a []byte as base64: pass a json.RawMessage, or use Bytes")}
	}

	data, err := encodeJSON(document)
	return Value{kind: KindJSON, data: data, err: err}
}

func (v Value) mediaType() string {
	switch v.kind {
	case KindString:
		return "text/plain; charset=utf-8"
	case KindJSON:
		return jsonType
	}
	return "application/octet-stream"
}

// checkUTF8 protects text in a JSON body, where encoding/json would silently replace invalid bytes.
func checkUTF8(what string, texts ...string) error {
	for _, text := range texts {
		if !utf8.ValidString(text) {
			return invalid("%s is not UTF-8: encode binary data, for example as base64", what)
		}
	}
	return nil
}

// Record is a record with all its attributes.
type Record struct {
	Key  string
	Kind Kind
	// Value is the stored value. A counter is its decimal digits, and a list is a JSON array.
	// It is nil if the server omitted it: with [WithKeysOnly], for a collection above 8 MiB, and with [Change.ValueOmitted].
	// In a watch, feed or mirror, the line breaks of a JSON value may be replaced by spaces or escapes.
	Value       []byte
	ContentType string
	// Revision is that of the last write, and CreateRevision that of the first.
	Revision       uint64
	CreateRevision uint64
	CreatedAt      time.Time
	UpdatedAt      time.Time
	// ExpiresAt is zero if the record does not expire.
	ExpiresAt time.Time
	// Timestamp is zero unless the record was written with [WithTimestamp].
	Timestamp time.Time
	Meta      map[string]string
	// Count is the number of elements of a collection whose value was omitted.
	Count int

	// ttl is the remaining lifetime when the server sent the record, in whole seconds.
	ttl time.Duration
	// isCollection is set if the server sent Count, which may be 0.
	isCollection bool
}

func (r Record) clone() Record {
	r.Value = bytes.Clone(r.Value)
	r.Meta = maps.Clone(r.Meta)
	return r
}

// isSameWrite compares two versions of a record, where nil means absent.
// It also compares the time, because a store that has lost writes uses their revisions again.
func isSameWrite(a, b *Record) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Revision == b.Revision && a.UpdatedAt.Equal(b.UpdatedAt)
}

// envelope is a record in a response.
type envelope struct {
	Key            string            `json:"key"`
	Kind           Kind              `json:"kind"`
	Value          json.RawMessage   `json:"value"`
	ValueBase64    []byte            `json:"value_base64"`
	ContentType    string            `json:"content_type"`
	Revision       uint64            `json:"revision"`
	CreateRevision uint64            `json:"create_revision"`
	CreatedAt      time.Time         `json:"created_at"`
	UpdatedAt      time.Time         `json:"updated_at"`
	ExpiresAt      time.Time         `json:"expires_at"`
	TTLSeconds     int64             `json:"ttl_seconds"`
	Timestamp      time.Time         `json:"timestamp"`
	Meta           map[string]string `json:"meta"`
	Count          *int              `json:"count"`
}

// decodedRecord keeps the wire format out of Record, which programs may encode themselves.
type decodedRecord Record

func (r *decodedRecord) UnmarshalJSON(data []byte) error {
	var sent envelope
	if err := json.Unmarshal(data, &sent); err != nil {
		return err
	}

	value := []byte(sent.Value)
	if value == nil {
		value = sent.ValueBase64
	} else if sent.Kind == KindString || sent.Kind == KindBytes || sent.Kind == KindCounter {
		var text string
		if err := json.Unmarshal(value, &text); err != nil {
			return err
		}
		value = []byte(text)
	}

	*r = decodedRecord{
		Key:            sent.Key,
		Kind:           sent.Kind,
		Value:          value,
		ContentType:    sent.ContentType,
		Revision:       sent.Revision,
		CreateRevision: sent.CreateRevision,
		CreatedAt:      sent.CreatedAt,
		UpdatedAt:      sent.UpdatedAt,
		ExpiresAt:      sent.ExpiresAt,
		Timestamp:      sent.Timestamp,
		Meta:           sent.Meta,
		ttl:            time.Duration(sent.TTLSeconds) * time.Second,
	}
	if sent.Count != nil {
		r.Count = *sent.Count
		r.isCollection = true
	}
	return nil
}

func records(decoded []decodedRecord) []Record {
	converted := make([]Record, len(decoded))
	for index, record := range decoded {
		converted[index] = Record(record)
	}
	return converted
}
