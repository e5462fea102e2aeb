package kvfleet

import "math/rand/v2"

// recordTree is an immutable treap: a search tree by key, in which each node has a higher priority than its children.
// The priorities are random, so the expected depth is logarithmic. nil is the empty tree.
//
// A change copies only the nodes on the path to its key. The old and the new tree share all others.
type recordTree struct {
	record      *Record
	priority    uint64
	size        int
	left, right *recordTree
}

func (t *recordTree) len() int {
	if t == nil {
		return 0
	}
	return t.size
}

func (t *recordTree) get(key string) *Record {
	for t != nil {
		switch {
		case key < t.record.Key:
			t = t.left
		case key > t.record.Key:
			t = t.right
		default:
			return t.record
		}
	}
	return nil
}

// walk visits the records in key order, and reports whether visit has accepted all.
func (t *recordTree) walk(visit func(*Record) bool) bool {
	return t == nil || (t.left.walk(visit) && visit(t.record) && t.right.walk(visit))
}

func (t *recordTree) with(record *Record) *recordTree {
	below, above := t.split(record.Key)
	return below.join(&recordTree{record: record, priority: rand.Uint64(), size: 1}).join(above)
}

func (t *recordTree) without(key string) *recordTree {
	below, above := t.split(key)
	return below.join(above)
}

// split returns the records below and above a key. Neither tree has the key itself.
func (t *recordTree) split(key string) (below, above *recordTree) {
	switch {
	case t == nil:
		return nil, nil
	case key < t.record.Key:
		below, above = t.left.split(key)
		return below, t.withChildren(above, t.right)
	case key > t.record.Key:
		below, above = t.right.split(key)
		return t.withChildren(t.left, below), above
	}
	return t.left, t.right
}

// join adds a tree whose keys are all above those of t.
func (t *recordTree) join(above *recordTree) *recordTree {
	switch {
	case t == nil:
		return above
	case above == nil:
		return t
	case t.priority > above.priority:
		return t.withChildren(t.left, t.right.join(above))
	}
	return above.withChildren(t.join(above.left), above.right)
}

func (t *recordTree) withChildren(left, right *recordTree) *recordTree {
	return &recordTree{record: t.record, priority: t.priority, size: left.len() + 1 + right.len(), left: left, right: right}
}
