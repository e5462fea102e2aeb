package tests

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

func TestWatchYieldsEveryStateWithItsValue(t *testing.T) {
	ctx := testContext(t)
	writer := connect(t)
	key := t.Name()
	next := pull(t, connect(t).Watch(ctx, key))
	expect(t, must(next()).Record, nil)

	// The change of the metadata has no value in the feed.
	large := strings.Repeat("x", 5000)
	first := must(writer.Put(ctx, key, kvfleet.Text(large)))
	must(writer.Put(ctx, key+"/other", kvfleet.Text("other")))
	second := must(writer.Patch(ctx, key, kvfleet.WithMeta(map[string]string{"owner": "ann"})))
	third := must(writer.Put(ctx, key, kvfleet.Text("")))
	must(writer.Delete(ctx, key))

	for _, revision := range []uint64{first.Revision, second.Revision} {
		state := must(next())
		expect(t, state.Revision, revision)
		expect(t, string(state.Record.Value), large)
		clear(state.Record.Value)
	}
	state := must(next())
	expect(t, state.Revision, third.Revision)
	expect(t, string(state.Record.Value), "")
	expect(t, must(next()).Record, nil)

	// The feed has only the length of a large list.
	must(writer.Push(ctx, key, []string{large}))
	expect(t, string(must(next()).Record.Value), `["`+large+`"]`)
	must(writer.Pop(ctx, key))
	expect(t, string(must(next()).Record.Value), `[]`)
}

func TestWatchReadsAgainAfterTheHistoryIsCompacted(t *testing.T) {
	ctx := testContext(t)
	client := connectTo(t, setup.Members[0], "churn")
	start := must(client.Put(ctx, "changed", kvfleet.Text("first")))
	// A watch opens its stream only when its second state is requested.
	changed := pull(t, client.Watch(ctx, "changed"))
	must(changed())
	service := newProxy(t)
	unchanged := pull(t, connectTo(t, service.URL, "churn").Watch(ctx, "unchanged"))
	must(unchanged())

	must(client.Put(ctx, "changed", kvfleet.Text("missed")))
	last := must(client.Put(ctx, "changed", kvfleet.Text("last")))
	filler := make([]byte, 1<<20)
	eventually(t, "status 410", func() bool {
		rand.Read(filler)
		must(client.Put(ctx, "filler", kvfleet.Bytes(filler)))
		return errors.Is(errorOf(describeFirst(1, client.Changes(ctx, "changed", kvfleet.WithSince(start.Revision)))), kvfleet.ErrCompacted)
	})
	expect(t, must(changed()).Revision, last.Revision)

	// The second read finds the same state, so the next state is that of the put after it.
	service.inject(once(http.MethodPost, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		forward.ServeHTTP(w, r)
		must(client.Put(ctx, "unchanged", kvfleet.Text("new")))
	}))
	expect(t, must(unchanged()).Record != nil, true)
}

func TestWatchCorrectsAStateThatTheStoreHasLost(t *testing.T) {
	ctx := testContext(t)
	must(connect(t).Put(ctx, t.Name(), kvfleet.Text("kept")))
	other := connectTo(t, setup.Members[0], "team")
	must(other.Put(ctx, t.Name(), kvfleet.Text("lost")))

	// The first read sees another tenant. For the watch, that is a history which the store no longer has, and whose revision it has passed.
	service := newProxy(t)
	service.inject(once(http.MethodPost, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		r.URL.Path = strings.Replace(r.URL.Path, "acme", "team", 1)
		r.Header.Set("Authorization", "Bearer "+setup.Tokens["team"])
		forward.ServeHTTP(w, r)
	}))
	next := pull(t, connectTo(t, service.URL, "acme").Watch(ctx, t.Name()))
	expect(t, string(must(next()).Record.Value), "lost")

	must(connect(t).Put(ctx, t.Name()+"/other", kvfleet.Text("x")))
	service.inject(once(http.MethodGet, badGateway))
	expect(t, string(must(next()).Record.Value), "kept")
}

func TestInitialRecordsSurviveABrokenStreamWithoutGapOrDuplicate(t *testing.T) {
	ctx := testContext(t)
	writer := connect(t)
	prefix := t.Name() + "/"
	large := kvfleet.Text(strings.Repeat("x", 5000))
	must(writer.Batch(ctx, []kvfleet.Op{kvfleet.OpPut(prefix+"a", large), kvfleet.OpPut(prefix+"b", large), kvfleet.OpPut(prefix+"c", large)}))

	service := newProxy(t)
	service.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.URL.Query().Has("initial") {
			w = firstLine{w}
		}
		forward.ServeHTTP(w, r)
	})
	next := pull(t, connectTo(t, service.URL, "acme").Changes(ctx, prefix, kvfleet.WithInitial()))
	expectNext := func(want string) kvfleet.Change {
		t.Helper()
		change := must(next())
		expect(t, fmt.Sprint(change.Type, " ", strings.TrimPrefix(change.Key, prefix), " ", change.ValueOmitted), want)
		return change
	}

	expect(t, expectNext("put a false").Resume, 0)
	must(writer.Delete(ctx, prefix+"a"))
	expectNext("put b false")
	service.inject(nil)
	expectNext("put c false")
	expectNext("delete a false")
	expect(t, expectNext("synced  false").Resume > 0, true)

	pushed := must(writer.Push(ctx, prefix+"list", []string{strings.Repeat("x", 5000)}))
	expect(t, expectNext("put list true").Resume, pushed.Revision)
	must(writer.Put(ctx, prefix+"c", kvfleet.Text("")))
	expectNext("put c false")
}

func TestWatchEndsWhenItsContextIsCancelled(t *testing.T) {
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	service := newProxy(t)
	next := pull(t, connectTo(t, service.URL, "acme").Watch(ctx, t.Name()))
	must(next())

	service.inject(func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
		cancel()
		<-r.Context().Done()
	})
	expectError(t, errorOf(next()), context.Canceled)
	expect(t, errorOf(next()).Error(), "the iteration has ended")
}

func TestWatchResumesAndThenReportsAnUnreachableServer(t *testing.T) {
	ctx := testContext(t)
	writer := connect(t)
	service := newProxy(t)
	client := connectTo(t, service.URL, "acme", kvfleet.WithUnreachableTimeout(time.Second))
	next := pull(t, client.Watch(ctx, t.Name()))
	must(next())

	// The failures are further apart than the timeout, but each is a new outage.
	for _, failure := range []fault{cutStream, badGateway} {
		service.inject(once(http.MethodGet, failure))
		service.CloseClientConnections()
		first := must(writer.Put(ctx, t.Name(), kvfleet.Text("x")))
		second := must(writer.Put(ctx, t.Name(), kvfleet.Text("y")))
		expect(t, must(next()).Revision, first.Revision)
		expect(t, must(next()).Revision, second.Revision)
		time.Sleep(time.Second)
	}

	service.cut()
	expectError(t, errorOf(next()), kvfleet.ErrUnreachable)
	service.Close()
	expectError(t, errorOf(pull(t, client.Watch(ctx, t.Name()))()), kvfleet.ErrUnreachable)
}

func TestDeadlineDuringAnOutageNamesTheLastFailure(t *testing.T) {
	service := newProxy(t)
	service.Close()
	client := connectTo(t, service.URL, "acme")
	ctx, cancel := context.WithTimeout(testContext(t), 2*time.Second)
	defer cancel()

	err := errorOf(pull(t, client.Watch(ctx, t.Name()))())
	expectError(t, err, context.DeadlineExceeded)
	expect(t, strings.Contains(err.Error(), "connection refused"), true)
}
