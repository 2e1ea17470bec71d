package base

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// Table is a copy-on-write map that is safe for concurrent use. Reads take no lock; each change
// copies the map. The zero value and a nil *Table are empty.
type Table[K cmp.Ordered, V any] struct {
	changing sync.Mutex
	rows     atomic.Pointer[rows[K, V]]
}

type rows[K cmp.Ordered, V any] struct {
	keys  []K // sorted
	byKey map[K]V
}

func (t *Table[K, V]) now() rows[K, V] {
	if t != nil {
		if r := t.rows.Load(); r != nil {
			return *r
		}
	}
	return rows[K, V]{}
}

// Get returns the value of a key, or V's zero value.
func (t *Table[K, V]) Get(key K) V { return t.now().byKey[key] }

// Put sets the value of a key.
func (t *Table[K, V]) Put(key K, value V) {
	t.change(func(m map[K]V) { m[key] = value })
}

// Delete removes a key.
func (t *Table[K, V]) Delete(key K) {
	t.change(func(m map[K]V) { delete(m, key) })
}

func (t *Table[K, V]) change(f func(map[K]V)) {
	t.changing.Lock()
	defer t.changing.Unlock()
	changed := maps.Clone(t.now().byKey)
	if changed == nil {
		changed = make(map[K]V)
	}
	f(changed)
	t.rows.Store(&rows[K, V]{keys: slices.Sorted(maps.Keys(changed)), byKey: changed})
}

// Keys returns the sorted keys. The caller must not change the slice.
func (t *Table[K, V]) Keys() []K { return t.now().keys }

// All iterates in key order over a snapshot taken when All is called.
func (t *Table[K, V]) All() iter.Seq2[K, V] {
	r := t.now()
	return func(yield func(K, V) bool) {
		for _, key := range r.keys {
			if !yield(key, r.byKey[key]) {
				return
			}
		}
	}
}
