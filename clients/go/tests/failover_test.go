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

	var added atomic.Int64
	var stop atomic.Bool
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for !stop.Load() {
				must(client.Add(ctx, "counter", 1))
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
	follow(added.Load() + 20)
	stop.Store(true)
	writers.Wait()

	follow(added.Load())
	expect(t, string(must(client.Get(ctx, "counter")).Value), strconv.FormatInt(added.Load(), 10))
	expect(t, lock.Held(), true)
	check(lock.Release(ctx))
}
