package tests

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

// longTTL exceeds every wait, so a test with it cannot pass through a renewal or an expiry.
var longTTL = kvfleet.WithTTL(time.Hour)

func waitForLoss(t *testing.T, lock *kvfleet.Lock) {
	t.Helper()
	eventually(t, "the loss of the lock", func() bool { return lock.Context().Err() != nil })
	expectError(t, context.Cause(lock.Context()), kvfleet.ErrLockLost)
	expect(t, lock.Held(), false)
}

func TestLockExcludesOthersAndItsFenceRises(t *testing.T) {
	ctx := testContext(t)
	var holders atomic.Int32
	var highest atomic.Uint64
	work := func(_ context.Context, fence uint64) error {
		defer holders.Add(-1)
		if holders.Add(1) != 1 || highest.Swap(fence) >= fence {
			return errors.New("two holders, or a fencing number that did not rise")
		}
		time.Sleep(5 * time.Millisecond)
		return nil
	}

	var contenders sync.WaitGroup
	service := newProxy(t)
	for _, client := range []*kvfleet.Client{connectTo(t, service.URL, "acme"), connectTo(t, service.URL, "acme")} {
		for range 10 {
			contenders.Go(func() {
				if err := client.RunLocked(ctx, t.Name(), work, longTTL); err != nil {
					t.Error(err)
				}
			})
		}
	}
	contenders.Wait()

	// Each client has one active waiter. It makes one attempt when it starts, and at most one for each release.
	if attempts := service.count(http.MethodPut); attempts > 20+2*20 {
		t.Fatal(attempts, "attempts for 20 callers")
	}
}

func TestLockWaitsWithoutPolling(t *testing.T) {
	ctx := testContext(t)
	first := must(connect(t).Lock(ctx, t.Name(), longTTL))
	must(connectTo(t, setup.Members[0], "team").TryLock(ctx, t.Name()))
	service := newProxy(t)
	client := connectTo(t, service.URL, "acme")
	expectError(t, errorOf(client.TryLock(ctx, t.Name())), kvfleet.ErrLocked)

	acquired := make(chan *kvfleet.Lock)
	go func() { acquired <- must(client.Lock(ctx, t.Name(), longTTL)) }()
	eventually(t, "the waiter's feed", func() bool { return service.count(http.MethodGet) > 0 })
	time.Sleep(time.Second)
	check(first.Release(ctx))
	second := <-acquired
	expect(t, service.count(http.MethodPut), 3)
	eventually(t, "a holder without a feed", func() bool { return !goroutinesIn("(*outage).stream") })

	check(first.Release(ctx))
	expectError(t, context.Cause(first.Context()), kvfleet.ErrLockReleased)
	expect(t, must(client.Get(ctx, t.Name())).Revision, second.Fence())
}

func TestLockIsTakenAfterTheTTLWithoutAnExpireEvent(t *testing.T) {
	ctx := testContext(t)
	service := newProxy(t)
	service.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.Method == http.MethodGet {
			<-r.Context().Done()
		} else {
			forward.ServeHTTP(w, r)
		}
	})
	client := connectTo(t, service.URL, "acme")

	crashed := must(client.Put(ctx, t.Name(), kvfleet.Text("crashed"), kvfleet.WithTTL(2*time.Second)))
	expect(t, must(client.Lock(ctx, t.Name())).Fence() > crashed.Revision, true)
}

func TestLockIsLostWithItsRecordAndReleasesNoOther(t *testing.T) {
	ctx := testContext(t)
	client := connect(t)
	lock := must(client.Lock(ctx, t.Name(), kvfleet.WithTTL(3*time.Second), kvfleet.WithHolder("ann")))
	other := must(client.Put(ctx, t.Name(), kvfleet.JSON(map[string]string{"holder": "ann", "id": "another"})))
	waitForLoss(t, lock)
	check(lock.Release(ctx))
	expect(t, must(client.Get(ctx, t.Name())).Revision, other.Revision)

	must(client.Delete(ctx, t.Name()))
	err := client.RunLocked(ctx, t.Name(), func(workCtx context.Context, _ uint64) error {
		must(client.Delete(ctx, t.Name()))
		<-workCtx.Done()
		return nil
	}, kvfleet.WithTTL(3*time.Second))
	expectError(t, err, kvfleet.ErrLockLost)
	expect(t, strings.Contains(err.Error(), "removed or replaced"), true)
	check(ctx.Err())
}

func TestFencedWriteFailsAndRunLockedReportsALossBeforeAnyRenewal(t *testing.T) {
	ctx := testContext(t)
	client := connect(t)
	write := func(ctx context.Context) error {
		return errorOf(client.Batch(ctx, []kvfleet.Op{kvfleet.OpAdd(t.Name()+"/count", 1)}, kvfleet.If(kvfleet.LockHeld(ctx))))
	}

	err := client.RunLocked(ctx, t.Name(), func(ctx context.Context, _ uint64) error {
		check(write(ctx))
		must(client.Delete(ctx, t.Name()))
		must(connect(t).Lock(ctx, t.Name(), longTTL))
		return write(ctx)
	}, longTTL)
	expectError(t, err, kvfleet.ErrPreconditionFailed)
	expectError(t, err, kvfleet.ErrLockLost)
	expect(t, string(must(client.Get(ctx, t.Name()+"/count")).Value), "1")
}

func TestLockReportsAFullQuotaAndKeepsTrying(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	log, logger := newLog()
	service := newProxy(t)
	client := connectTo(t, service.URL, "full", logger, kvfleet.WithUnreachableTimeout(500*time.Millisecond))
	must(client.Put(ctx, "only", kvfleet.Text("x")))
	expectError(t, errorOf(client.TryLock(ctx, "lock")), kvfleet.Code("key-count-exceeded"))

	// The refusal between the two failures ends the first outage.
	before := service.count(http.MethodPut)
	service.inject(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if attempt := service.count(http.MethodPut) - before; r.Method == http.MethodPut && (attempt == 1 || attempt == 3) {
			badGateway(w, r, forward)
		} else {
			forward.ServeHTTP(w, r)
		}
	})

	acquired := make(chan error)
	go func() { acquired <- errorOf(client.Lock(ctx, "lock")) }()
	log.await(t, "key-count-exceeded")
	must(client.Delete(ctx, "only"))
	check(<-acquired)
}

func TestRenewalsDoNotWaitForTheConnectionsOfCalls(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	service := newProxy(t)
	client := connectTo(t, service.URL, "acme", kvfleet.WithTransport(func(base *http.Transport) http.RoundTripper {
		base.MaxConnsPerHost = 1
		return base
	}))
	lock := must(client.Lock(ctx, t.Name(), kvfleet.WithTTL(6*time.Second)))

	// The feed occupies the only connection for calls.
	must(client.Mirror(ctx, t.Name()))
	eventually(t, "two renewals", func() bool { return service.count(http.MethodPatch) >= 2 || !lock.Held() })
	check(context.Cause(lock.Context()))
}

func TestLockSurvivesLostResponses(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	service := newProxy(t)
	log, logger := newLog()
	client := connectTo(t, service.URL, "acme", logger)

	service.inject(once(http.MethodPut, loseResponse))
	lock := must(client.Lock(ctx, t.Name(), kvfleet.WithTTL(15*time.Second)))
	expect(t, must(client.GetMany(ctx, []string{t.Name()})).Records[0].CreateRevision, lock.Fence())

	// The first renewal loses its response, the second fails its condition, and the third follows a read. The fourth shows its success.
	service.inject(once(http.MethodPatch, loseResponse))
	eventually(t, "four renewals", func() bool { return service.count(http.MethodPatch) >= 4 || !lock.Held() })
	log.await(t, "retrying the renewal")
	check(context.Cause(lock.Context()))

	service.inject(once(http.MethodDelete, loseResponse))
	check(lock.Release(ctx))
	expectError(t, errorOf(client.Get(ctx, t.Name())), kvfleet.ErrNotFound)
}

// Members of release 0.7.0 refuse that header on a DELETE.
func TestReleaseNeedsNoIdempotencyKey(t *testing.T) {
	service := newProxy(t)
	service.inject(once(http.MethodDelete, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if key := r.Header.Get("Idempotency-Key"); key != "" {
			t.Error("the release has the key", key)
		}
		loseResponse(w, r, forward)
	}))
	check(connectTo(t, service.URL, "acme").RunLocked(testContext(t), t.Name(), func(context.Context, uint64) error { return nil }))
	expect(t, service.count(http.MethodDelete), 2)
}

func TestLockIsLostBeforeAnotherCanHoldIt(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	service := newProxy(t)
	lock := must(connectTo(t, service.URL, "acme").Lock(ctx, t.Name(), kvfleet.WithTTL(3*time.Second)))

	// The holder is cut off: its requests hang.
	service.inject(func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
		// The server notices a closed connection only after it has read the body.
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	service.CloseClientConnections()

	must(connect(t).Lock(ctx, t.Name(), longTTL))
	expect(t, lock.Held(), false)
	waitForLoss(t, lock)
}

func TestCancelledAcquisitionRemovesARecordThatIsCreatedLater(t *testing.T) {
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	service := newProxy(t)
	hasReturned := make(chan struct{})
	service.inject(once(http.MethodPut, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		cancel()
		<-hasReturned
		forward.ServeHTTP(w, r.WithContext(t.Context()))
	}))

	expectError(t, errorOf(connectTo(t, service.URL, "acme").Lock(ctx, t.Name(), longTTL)), context.Canceled)
	close(hasReturned)
	client := connect(t)
	eventually(t, "the removal", func() bool {
		return service.count(http.MethodDelete) > 0 && errors.Is(errorOf(client.Get(t.Context(), t.Name())), kvfleet.ErrNotFound)
	})
}
