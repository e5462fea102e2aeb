package tests

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

func expectRecords(t *testing.T, state kvfleet.MirrorState, want map[string]string) {
	t.Helper()
	var keys []string
	for record := range state.All() {
		keys = append(keys, record.Key)
		clear(record.Value)
		stored, _ := state.Get(record.Key)
		expect(t, string(stored.Value), want[record.Key])
	}
	expect(t, fmt.Sprint(keys), fmt.Sprint(slices.Sorted(maps.Keys(want))))
	expect(t, state.Len(), len(want))
}

func TestMirrorStatesMatchAModelAndNeverChange(t *testing.T) {
	ctx := testContext(t)
	client := connect(t)
	must(connectTo(t, setup.Members[0], "team").Put(ctx, t.Name(), kvfleet.Text("of another tenant")))
	mirror := must(client.Mirror(ctx, t.Name()))
	next := pull(t, mirror.States(ctx))
	states := []kvfleet.MirrorState{must(next())}
	models := []map[string]string{{}}

	rng := rand.New(rand.NewPCG(1, 2))
	for round := range 10 {
		model := maps.Clone(models[round])
		var ops []kvfleet.Op
		for number := range 100 {
			key := t.Name() + strconv.Itoa(rng.IntN(200))
			if rng.IntN(3) == 0 {
				delete(model, key)
				ops = append(ops, kvfleet.OpDelete(key))
			} else {
				model[key] = fmt.Sprint(round, number)
				ops = append(ops, kvfleet.OpPut(key, kvfleet.Text(model[key])))
			}
		}

		written := must(client.Batch(ctx, ops))
		states = append(states, must(next()))
		models = append(models, model)
		expect(t, states[round+1].Revision >= written.Revision, true)
	}

	mirror.Close()
	expectError(t, errorOf(next()), kvfleet.ErrMirrorClosed)
	for index, state := range states {
		expectRecords(t, state, models[index])
	}
}

func TestMirrorServesItsLastStateAndAgesDuringAnOutage(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	writer := connect(t)
	must(writer.Put(ctx, t.Name(), kvfleet.Text("old")))
	service := newProxy(t)
	log, logger := newLog()
	client := connectTo(t, service.URL, "acme", logger, kvfleet.WithUnreachableTimeout(time.Second))
	mirror := must(client.Mirror(ctx, t.Name()))
	next := pull(t, mirror.States(ctx))
	must(next())

	service.cut()
	must(writer.Put(ctx, t.Name(), kvfleet.Text("new")))
	log.await(t, "the mirror is out of date")
	expect(t, mirror.Age() >= time.Second, true)
	expectRecords(t, mirror.Latest(), map[string]string{t.Name(): "old"})
	expectError(t, errorOf(client.Mirror(ctx, t.Name())), kvfleet.ErrUnreachable)

	service.inject(nil)
	expectRecords(t, must(next()), map[string]string{t.Name(): "new"})
	eventually(t, "a low age", func() bool { return mirror.Age() < time.Second })
}

// A real member cannot be made to lag, to lose its history during a stream, or to be old, so the proxy sends these streams itself.
func TestMirrorPublishesOnlyCurrentWholeStates(t *testing.T) {
	ctx := testContext(t)
	must(connect(t).Put(ctx, t.Name(), kvfleet.Text("x")))
	service := newProxy(t)
	client := connectTo(t, service.URL, "acme")
	injectStream := func(lines string) {
		service.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			if r.URL.Query().Has("initial") {
				service.inject(nil)
				fmt.Fprintln(w, lines)
			} else {
				forward.ServeHTTP(w, r)
			}
		})
	}

	injectStream(`{"type":"bookmark","revision":1,"whole":true}
		{"type":"end","problem":{"status":410,"code":"revision-compacted"}}`)
	expectRecords(t, must(client.Mirror(ctx, t.Name())).Latest(), map[string]string{t.Name(): "x"})

	injectStream(`{"type":"bookmark","revision":1000000}`)
	expectError(t, errorOf(client.Mirror(ctx, t.Name())), kvfleet.ErrUnexpectedResponse)
}
