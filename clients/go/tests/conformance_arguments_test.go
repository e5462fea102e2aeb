package tests

import (
	"encoding/json"
	"fmt"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

// arguments has the arguments of a step that are not used yet. Those that remain after the positional ones become options.
type arguments object

func (a arguments) take(name string) any {
	value := a[name]
	delete(a, name)
	return value
}

func (a arguments) text(name string) string {
	text, _ := a.take(name).(string)
	return text
}

func (a arguments) texts(name string) []string {
	return each(a.take(name).([]any), func(text any) string { return text.(string) })
}

func (a arguments) value(fromText func(string) kvfleet.Value) kvfleet.Value {
	given := a.take("value")
	if text, ok := given.(string); ok {
		return fromText(text)
	}
	if numbers, ok := given.(object)["bytes"].([]any); ok {
		return kvfleet.Bytes(each(numbers, func(number any) byte { return byte(integer(number)) }))
	}
	return kvfleet.JSON(given.(object)["json"])
}

func (a arguments) operations(name string) []kvfleet.Op {
	return each(a.take(name).([]any), func(given any) kvfleet.Op {
		in := arguments(given.(object))
		key := in.text("key")
		switch op := in.text("op"); op {
		case "put":
			return kvfleet.OpPut(key, in.value(kvfleet.Text), in.options()...)
		case "create":
			return kvfleet.OpCreate(key, in.value(kvfleet.Text), in.options()...)
		case "update":
			if in["value"] == nil {
				return kvfleet.OpPatch(key, in.options()...)
			}
			return kvfleet.OpUpdate(key, in.value(kvfleet.Text), in.options()...)
		case "delete":
			return kvfleet.OpDelete(key, in.options()...)
		case "add":
			return kvfleet.OpAdd(key, integer(in.take("amount")), in.options()...)
		case "push":
			return kvfleet.OpPush(key, in.texts("values"), in.options()...)
		case "pop":
			return kvfleet.OpPop(key, in.options()...)
		default:
			panic("the Go runner lacks the operation " + op)
		}
	})
}

func (s *session) conditions(given any) []kvfleet.Condition {
	checks, _ := given.([]any)
	return each(checks, s.condition)
}

func (s *session) condition(given any) kvfleet.Condition {
	in := arguments(given.(object))
	if in["lock"] != nil {
		return s.locks[in.text("lock")].Condition()
	}
	if in["create_revision"] != nil {
		return kvfleet.HasCreateRevision(in.text("key"), uint64(integer(in["create_revision"])))
	}
	if in["revision"] != nil {
		return kvfleet.HasRevision(in.text("key"), uint64(integer(in["revision"])))
	}
	if in["exists"].(bool) {
		return kvfleet.Exists(in.text("key"))
	}
	return kvfleet.Absent(in.text("key"))
}

func (a arguments) options() (opts []kvfleet.Option) {
	for name, value := range a {
		opts = append(opts, option(name, value))
	}
	return opts
}

var flags = map[string]kvfleet.Option{
	"ack=all":         kvfleet.WithAckAll(),
	"all=true":        kvfleet.WithAllKeys(),
	"dry_run=true":    kvfleet.WithDryRun(),
	"end=head":        kvfleet.AtHead(),
	"if_exists=false": kvfleet.IfAbsent(),
	"if_exists=true":  kvfleet.IfExists(),
	"initial=true":    kvfleet.WithInitial(),
	"keys_only=true":  kvfleet.WithKeysOnly(),
	"reverse=true":    kvfleet.WithReverse(),
}

func option(name string, value any) kvfleet.Option {
	if flag, ok := flags[fmt.Sprint(name, "=", value)]; ok {
		return flag
	}

	switch name {
	case "ttl":
		return kvfleet.WithTTL(seconds(value))
	case "meta":
		return kvfleet.WithMeta(convert[map[string]string](value))
	case "content_type":
		return kvfleet.WithContentType(value.(string))
	case "kind":
		return kvfleet.WithKind(kvfleet.Kind(value.(string)))
	case "if_revision":
		return kvfleet.IfRevision(convert[uint64](value))
	case "timestamp":
		return kvfleet.WithTimestamp(time.UnixMilli(integer(value)))
	case "merge":
		return kvfleet.WithMergePatch(value)
	case "steps":
		return kvfleet.WithJSONPatch(convert[[]kvfleet.PatchStep](value)...)
	case "min":
		return kvfleet.WithMin(integer(value))
	case "max":
		return kvfleet.WithMax(integer(value))
	case "count":
		return kvfleet.WithCount(convert[int](value))
	case "consistency":
		return kvfleet.WithConsistency(kvfleet.Consistency(value.(string)))
	case "max_staleness":
		return kvfleet.WithMaxStaleness(seconds(value))
	case "min_revision":
		return kvfleet.WithMinRevision(convert[uint64](value))
	case "start":
		return kvfleet.WithStart(value.(string))
	case "end":
		return kvfleet.WithEnd(value.(string))
	case "start_after":
		return kvfleet.WithStartAfter(value.(string))
	case "limit":
		return kvfleet.WithPageSize(convert[int](value))
	case "max_bytes":
		return kvfleet.WithPageBytes(convert[int](value))
	case "delimiter":
		return kvfleet.WithDelimiter(value.(string))
	case "cursor":
		return kvfleet.WithCursor(value.(string))
	case "since":
		return kvfleet.WithSince(convert[uint64](value))
	}
	panic("the Go runner lacks the argument " + name)
}

func convert[T any](value any) (converted T) {
	check(decodeExactly(must(json.Marshal(value)), &converted))
	return converted
}

func integer(value any) int64 { return convert[int64](value) }

func seconds(value any) time.Duration {
	return time.Duration(convert[float64](value) * float64(time.Second))
}
