package tests

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

// TestFailover needs three members. It asks test_go.py to kill the leader, which then closes the standard input.
func TestFailover(t *testing.T) {
	ctx := testContext(t)
	client := connectTo(t, newProxy(t).URL, "acme", kvfleet.WithUnreachableTimeout(timeout))
	next := pull(t, client.Watch(ctx, "counter"))
	must(next())
	lock := must(client.Lock(ctx, "lock", longTTL))

	mirror := must(client.Mirror(ctx, "c"))

	// Each batch keeps the two counters equal.
	var states atomic.Int64
	go func() {
		for state, err := range mirror.States(ctx) {
			counter, _ := state.Get("counter")
			duplicate, _ := state.Get("copy")
			if err == nil && string(counter.Value) != string(duplicate.Value) {
				t.Errorf("the mirror has %s and %s at revision %d", counter.Value, duplicate.Value, state.Revision)
			}
			states.Add(1)
		}
	}()

	var added atomic.Int64
	var stop atomic.Bool
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for !stop.Load() {
				must(client.Batch(ctx, []kvfleet.Op{kvfleet.OpAdd("counter", 1), kvfleet.OpAdd("copy", 1)}))
				added.Add(1)
				time.Sleep(time.Millisecond)
			}
		})
	}

	seen := int64(0)
	follow := func(until int64) {
		for seen < until {
			seen++
			expect(t, string(must(next()).Record.Value), strconv.FormatInt(seen, 10))
		}
	}
	follow(20)
	fmt.Println("kill the leader")
	must(io.ReadAll(os.Stdin))
	follow(max(added.Load()+20, setup.Batches))
	stop.Store(true)
	writers.Wait()

	follow(added.Load())
	expect(t, string(must(client.Get(ctx, "counter")).Value), strconv.FormatInt(added.Load(), 10))
	eventually(t, "the mirror", func() bool {
		duplicate, _ := mirror.Latest().Get("copy")
		return string(duplicate.Value) == strconv.FormatInt(added.Load(), 10)
	})
	t.Logf("the mirror had %d states in %d batches", states.Load(), added.Load())
	expect(t, lock.Held(), true)
	check(lock.Release(ctx))
}
