package tests

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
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
	for _, client := range []*kvfleet.Client{connect(t), connect(t)} {
		for range 10 {
			contenders.Go(func() {
				if err := client.RunLocked(ctx, t.Name(), work, longTTL); err != nil {
					t.Error(err)
				}
			})
		}
	}
	contenders.Wait()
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
	eventually(t, "the waiter's poll", func() bool { return service.count(http.MethodGet) > 0 })
	time.Sleep(time.Second)
	check(first.Release(ctx))
	second := <-acquired
	expect(t, service.count(http.MethodPut), 3)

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
	lock := must(client.Lock(ctx, t.Name(), longTTL, kvfleet.WithHolder("ann")))
	other := must(client.Put(ctx, t.Name(), kvfleet.JSON(map[string]string{"holder": "ann", "id": "another"})))
	waitForLoss(t, lock)
	check(lock.Release(ctx))
	expect(t, must(client.Get(ctx, t.Name())).Revision, other.Revision)

	must(client.Delete(ctx, t.Name()))
	err := client.RunLocked(ctx, t.Name(), func(workCtx context.Context, _ uint64) error {
		must(client.Delete(ctx, t.Name()))
		<-workCtx.Done()
		return nil
	}, longTTL)
	expectError(t, err, kvfleet.ErrLockLost)
	check(ctx.Err())
}

func TestLockSurvivesLostResponses(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	service := newProxy(t)
	client := connectTo(t, service.URL, "acme")

	service.inject(once(http.MethodPut, loseResponse))
	lock := must(client.Lock(ctx, t.Name(), kvfleet.WithTTL(15*time.Second)))
	expect(t, must(client.GetMany(ctx, []string{t.Name()})).Records[0].CreateRevision, lock.Fence())

	// The first renewal loses its response, and the second repeats it. The third shows that the second has succeeded.
	before := service.count(http.MethodPut)
	service.inject(once(http.MethodPut, loseResponse))
	eventually(t, "three renewals", func() bool { return service.count(http.MethodPut) >= before+3 || !lock.Held() })
	check(context.Cause(lock.Context()))

	service.inject(once(http.MethodDelete, loseResponse))
	check(lock.Release(ctx))
	expectError(t, errorOf(client.Get(ctx, t.Name())), kvfleet.ErrNotFound)
}

func TestLockIsLostBeforeAnotherCanHoldIt(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	service := newProxy(t)
	lock := must(connectTo(t, service.URL, "acme").Lock(ctx, t.Name(), kvfleet.WithTTL(3*time.Second)))

	// The holder is cut off: its requests hang, and its open poll delivers nothing.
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

func TestCancelledAcquisitionRemovesItsRecord(t *testing.T) {
	client := connect(t)
	service := newProxy(t)
	contender := connectTo(t, service.URL, "acme")

	// The removal has a short time limit, which an overloaded machine may miss.
	eventually(t, "a removal", func() bool {
		ctx, cancel := context.WithCancel(testContext(t))
		defer cancel()
		service.inject(once(http.MethodPut, func(_ http.ResponseWriter, r *http.Request, forward http.Handler) {
			forward.ServeHTTP(httptest.NewRecorder(), r)
			cancel()
			<-r.Context().Done()
		}))

		expectError(t, errorOf(contender.Lock(ctx, t.Name(), longTTL)), context.Canceled)
		return !must(client.Delete(t.Context(), t.Name())) && service.count(http.MethodDelete) > 0
	})
}
