package kvfleet

import (
	"encoding/base64"
	"encoding/json"
	"errors"
)

// Op is one operation of a batch or transaction. It accepts the options of the corresponding method of [Client],
// except [WithAckAll] and [WithIdempotencyKey], which belong to the whole request.
type Op struct {
	body operation
	err  error
}

// operation is the JSON of an Op. Creates, counters and lists send a part of it as their body.
type operation struct {
	Op          string            `json:"op,omitzero"`
	Key         *string           `json:"key,omitzero"`
	Value       any               `json:"value,omitzero"`
	ValueBase64 *string           `json:"value_base64,omitzero"`
	Kind        Kind              `json:"kind,omitzero"`
	ContentType string            `json:"content_type,omitzero"`
	Meta        map[string]string `json:"meta,omitempty"`
	TTL         string            `json:"ttl,omitzero"`
	Add         *int64            `json:"add,omitzero"`
	Min         *int64            `json:"min,omitzero"`
	Max         *int64            `json:"max,omitzero"`
	Values      []string          `json:"values,omitzero"`
	Count       *int              `json:"count,omitzero"`
	End         string            `json:"end,omitzero"`
	If          *condition        `json:"if,omitzero"`
	Timestamp   *int64            `json:"timestamp,omitzero"`
}

// OpPut writes a record, like [Client.Put].
func OpPut(key string, value Value, opts ...Option) Op {
	o := collect("OpPut", opts, conditionOptions, recordOptions)
	return o.op("put", key, o.valueFields(value))
}

// OpCreate writes a record that must not exist, like [Client.Create].
func OpCreate(key string, value Value, opts ...Option) Op {
	o := collect("OpCreate", opts, conditionOptions, recordOptions)
	return o.op("create", key, o.valueFields(value))
}

// OpUpdate replaces the value of an existing record. The value must have the record's kind.
func OpUpdate(key string, value Value, opts ...Option) Op {
	o := collect("OpUpdate", opts, conditionOptions, recordOptions)
	return o.op("update", key, o.valueFields(value))
}

// OpPatch changes the expiry or metadata of an existing record.
func OpPatch(key string, opts ...Option) Op {
	o := collect("OpPatch", opts, conditionOptions, []string{"WithTTL", "WithMeta"})
	return o.op("update", key, o.fields())
}

// OpDelete deletes a record, like [Client.Delete].
func OpDelete(key string, opts ...Option) Op {
	o := collect("OpDelete", opts, conditionOptions)
	return o.op("delete", key, o.fields())
}

// OpAdd adds to a counter, like [Client.Add].
func OpAdd(key string, amount int64, opts ...Option) Op {
	o := collect("OpAdd", opts, conditionOptions, counterOptions)
	return o.op("add", key, o.addFields(amount))
}

// OpPush adds elements to a list, like [Client.Push].
func OpPush(key string, elements []string, opts ...Option) Op {
	o := collect("OpPush", opts, conditionOptions, pushOptions)
	return o.op("push", key, o.pushFields(elements))
}

// OpPop removes elements from a list, like [Client.Pop].
func OpPop(key string, opts ...Option) Op {
	o := collect("OpPop", opts, conditionOptions, popOptions)
	return o.op("pop", key, o.fields())
}

func (o *options) op(name, key string, body operation) Op {
	body.Op = name
	body.Key = &key
	body.Timestamp = o.timestamp
	if o.ifRevision != nil {
		body.If = &condition{Revision: o.ifRevision}
	} else if o.ifExists {
		body.If = &condition{Exists: &o.ifExists}
	}
	return Op{body: body, err: errors.Join(o.err, checkUTF8("the key", key))}
}

// fields returns the options that are part of a JSON body.
func (o *options) fields() operation {
	body := operation{Kind: o.kind, ContentType: o.contentType, Meta: o.meta, Min: o.min, Max: o.max, Count: o.count, End: o.end}
	if o.ttl != nil {
		body.TTL = formatDuration(*o.ttl)
	}
	return body
}

func (o *options) valueFields(value Value) operation {
	o.fail(value.err)
	body := o.fields()

	switch value.kind {
	case KindString:
		body.Value = string(value.data)
	case KindJSON:
		body.Value = json.RawMessage(value.data)
		if body.Kind == "" {
			body.Kind = KindJSON
		}
	default:
		encoded := base64.StdEncoding.EncodeToString(value.data)
		body.ValueBase64 = &encoded
	}
	return body
}

func (o *options) addFields(amount int64) operation {
	body := o.fields()
	body.Add = &amount
	return body
}

func (o *options) pushFields(elements []string) operation {
	o.fail(checkUTF8("a list element", elements...))
	body := o.fields()
	body.Values = append([]string{}, elements...)
	return body
}
