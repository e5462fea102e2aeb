package tests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

type object = map[string]any

// scenario is described in clients/conformance/README.md.
type scenario struct {
	Scenario string
	Tenant   string
	As       object
	Client   *faultClient
	Steps    []step
}

type step struct {
	Call, Key       string
	With, As, Fails object
	Gives           json.RawMessage
	Keep            map[string]string
	Within, Copies  int
	StartWithin     json.Number `json:"start_within"`
	CancelWithin    json.Number `json:"cancel_within"`
}

// session has the locks and the mirror of a scenario.
type session struct {
	t         *testing.T
	locks     map[string]*kvfleet.Lock
	nextState func() (kvfleet.MirrorState, error)
}

func TestConformance(t *testing.T) {
	if len(setup.Scenarios) == 0 {
		t.Fatal("there are no scenarios")
	}
	for _, one := range setup.Scenarios {
		t.Run(one.Scenario, one.run)
	}
}

func (s scenario) run(t *testing.T) {
	ctx := testContext(t)
	own := connectTo(t, setup.Members[0], s.Tenant)
	for record, err := range own.Scan(ctx, "", kvfleet.WithKeysOnly()) {
		if !errors.Is(err, kvfleet.Code("tenant-suspended")) {
			check(err)
			must(own.Delete(ctx, record.Key))
		}
	}

	if s.Client != nil {
		own = s.Client.connect(t, s.Tenant)
	}

	state := &session{t: t, locks: map[string]*kvfleet.Lock{}}
	kept := object{}
	for number, step := range s.Steps {
		client := own
		for _, credential := range []object{s.As, step.As} {
			if credential != nil {
				client = connectTo(t, setup.Members[0], s.Tenant, kvfleet.WithToken(setup.Tokens[s.Tenant+"."+credential["grant"].(string)]))
			}
		}

		if step.Copies > 0 {
			state.callCopies(ctx, client, step)
			continue
		}

		var want any
		if step.Gives != nil {
			check(decodeExactly(step.Gives, &want))
		}

		for end := time.Now().Add(time.Duration(step.Within) * time.Second); ; time.Sleep(50 * time.Millisecond) {
			result, err := state.call(ctx, client, step.Call, fill(step.With, kept).(object), step.Key)
			got := normalize(result)

			passed := err == nil && (step.Gives == nil || contains(got, fill(want, kept)))
			if step.Fails != nil {
				passed = err != nil && contains(normalize(describeError(err)), fill(step.Fails, kept))
			}
			if passed {
				for name, field := range step.Keep {
					kept[name] = got.(object)[field]
				}
				break
			}
			if time.Now().After(end) {
				t.Fatalf("step %d, %s: got %v, and the error %v", number, step.Call, got, err)
			}
		}
	}
}

// fill copies a value, with kept values in place of $name, and repeated text written out.
func fill(given any, kept object) any {
	switch given := given.(type) {
	case object:
		if text, ok := given["repeat"].(string); ok {
			return strings.Repeat(text, int(integer(given["times"])))
		}
		filled := object{}
		for name, value := range given {
			filled[name] = fill(value, kept)
		}
		return filled
	case []any:
		return each(given, func(value any) any { return fill(value, kept) })
	case string:
		if name, ok := strings.CutPrefix(given, "$"); ok {
			return kept[name]
		}
	}
	return given
}

func normalize(result any) (plain any) {
	check(decodeExactly(must(json.Marshal(result)), &plain))
	return plain
}

func contains(got, want any) bool {
	switch want := want.(type) {
	case object:
		fields, ok := got.(object)
		for name, value := range want {
			field, exists := fields[name]
			ok = ok && exists && contains(field, value)
		}
		return ok
	case []any:
		elements, ok := got.([]any)
		return ok && slices.EqualFunc(elements, want, contains)
	}
	return got == want
}

func (s *session) call(ctx context.Context, client *kvfleet.Client, name string, given object, idempotencyKey string) (any, error) {
	in := arguments(given)
	key := in.text("key")
	prefix := in.text("prefix")
	options := func() []kvfleet.Option {
		if idempotencyKey != "" {
			return append(in.options(), kvfleet.WithIdempotencyKey(idempotencyKey))
		}
		return in.options()
	}

	switch name {
	case "put":
		value := in.value(func(text string) kvfleet.Value { return kvfleet.Bytes([]byte(text)) })
		return describe(client.Put(ctx, key, value, options()...))
	case "create":
		return describe(client.Create(ctx, key, in.value(kvfleet.Text), options()...))
	case "update":
		return describe(client.Update(ctx, key, in.value(kvfleet.Text), options()...))
	case "patch":
		return describe(client.Patch(ctx, key, options()...))
	case "get":
		item, err := client.Get(ctx, key, options()...)
		if errors.Is(err, kvfleet.ErrNotFound) {
			return nil, nil
		}
		return describe(item, err)
	case "delete":
		return client.Delete(ctx, key, options()...)
	case "add":
		return describe(client.Add(ctx, key, integer(in.take("amount")), options()...))
	case "push":
		return describe(client.Push(ctx, key, in.texts("values"), options()...))
	case "pop":
		return describe(client.Pop(ctx, key, options()...))
	case "get_many":
		return describe(client.GetMany(ctx, in.texts("keys"), options()...))
	case "batch":
		conditions := kvfleet.If(s.conditions(in.take("checks"))...)
		return describe(client.Batch(ctx, in.operations("operations"), append(options(), conditions)...))
	case "batch_of_each":
		return describe(client.BatchEach(ctx, in.operations("operations"), options()...))
	case "transaction":
		txn := kvfleet.Txn{If: s.conditions(in.take("checks")), Then: in.operations("then"), Else: in.operations("otherwise")}
		return describe(client.Txn(ctx, txn, options()...))
	case "scan":
		return describe(client.ScanPage(ctx, prefix, options()...))
	case "count":
		return client.Count(ctx, prefix, options()...)
	case "delete_range":
		return describe(client.DeleteRange(ctx, prefix, options()...))
	case "left_to_delete":
		return client.DeleteProgress(ctx, uint64(integer(in.take("revision"))))
	case "changes":
		count := integer(in.take("take"))
		if key != "" {
			return describeFirst(count, client.Changes(ctx, key, append(options(), kvfleet.WithExactKey())...))
		}
		return describeFirst(count, client.Changes(ctx, prefix, options()...))
	case "watch":
		return describeFirst(integer(in.take("take")), client.Watch(ctx, key))
	case "mirror":
		if s.nextState == nil {
			s.nextState = pull(s.t, must(client.Mirror(ctx, prefix)).States(ctx))
		}
		return describe(s.nextState())
	case "lock":
		s.locks[key] = must(client.Lock(ctx, key, options()...))
		return object{"fencing_number": s.locks[key].Fence()}, nil
	case "unlock":
		wasHeld := s.locks[key].Held()
		return wasHeld, s.locks[key].Release(ctx)
	case "lock_and_unlock":
		return nil, client.RunLocked(ctx, key, func(context.Context, uint64) error { return nil }, options()...)
	case "fault":
		setFault(in.text("name"))
		return nil, nil
	case "usage":
		return client.Usage(ctx)
	case "whoami":
		return describe(client.Whoami(ctx))
	}
	panic(fmt.Sprintf("the Go runner lacks the call %s", name))
}

func each[From, To any](given []From, convert func(From) To) []To {
	converted := []To{}
	for _, value := range given {
		converted = append(converted, convert(value))
	}
	return converted
}
