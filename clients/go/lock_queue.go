package kvfleet

import (
	"context"
	"sync"
)

// lockQueues lets one caller at a time acquire each key. Otherwise every release would cost requests of all waiters.
type lockQueues struct {
	mu sync.Mutex
	// byKey has only the queues with callers.
	byKey map[string]*lockQueue
}

type lockQueue struct {
	callers int
	// turn is full while a caller acquires the lock.
	turn chan struct{}
	// failures belongs to that caller. The next one continues it, so that all learn of an unreachable server in time.
	failures outage
}

// enter waits for the caller's turn. The caller must call leave, unless there is an error.
func (q *lockQueues) enter(ctx context.Context, client *Client, key string) (failures *outage, leave func(), err error) {
	queue := q.join(client, key)
	select {
	case queue.turn <- struct{}{}:
		return &queue.failures, func() {
			<-queue.turn
			q.quit(key)
		}, nil
	case <-ctx.Done():
		q.quit(key)
		return nil, nil, client.interrupted(ctx)
	}
}

func (q *lockQueues) join(client *Client, key string) *lockQueue {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.byKey[key] == nil {
		q.byKey[key] = &lockQueue{turn: make(chan struct{}, 1), failures: outage{client: client, key: key}}
	}

	q.byKey[key].callers++
	return q.byKey[key]
}

func (q *lockQueues) quit(key string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.byKey[key].callers--
	if q.byKey[key].callers == 0 {
		delete(q.byKey, key)
	}
}
