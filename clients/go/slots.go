package kvfleet

import (
	"crypto/rand"
	"strconv"
	"sync"
)

// slot is an idempotency key that successive writes share. The server stores only the request with the highest sequence.
type slot struct {
	key      string
	sequence uint64
}

// slotPool has the slots that no write uses. It grows to the highest number of concurrent writes.
type slotPool struct {
	mu   sync.Mutex
	free []slot
}

// take returns a slot with its next sequence. It prefers the last one used, so that the server's copies of the others expire.
func (p *slotPool) take() slot {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.free) == 0 {
		return slot{key: strconv.Quote(rand.Text()), sequence: 1}
	}

	last := p.free[len(p.free)-1]
	p.free = p.free[:len(p.free)-1]
	last.sequence++
	return last
}

func (p *slotPool) put(used slot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = append(p.free, used)
}
