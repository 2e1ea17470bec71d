package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/matching"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// headersTable is a headers exchange's index. A binding requires one or more pairs; a pair is a header
// name with a value. The buckets are keyed by such a pair, or by a name alone for bindings that only
// require the header's presence. A bucket holds two kinds of bindings:
//   - Bindings with x-match "any" that have the bucket's pair. That one pair is enough for a match.
//   - Bindings with x-match "all". Each is stored in the bucket of only one of its pairs, so its
//     other pairs must be compared too.
//
// A message therefore costs one or two look-ups per header. The number of bindings matters only if
// they share the same pairs.
type headersTable struct {
	always  leaf // bindings with x-match "all" and no pairs; they match every message
	buckets map[string]*headersBucket
}

type headersBucket struct {
	any leaf
	all []*headersMatch
}

// headersMatch is a binding's entry in a headersTable.
type headersMatch struct {
	binding *binding
	wanted  matching.Headers
	// These fields locate a binding with x-match "all": they hold the key of the binding's bucket, and
	// the binding's index in that bucket.
	bucketKey string
	at        int
}

func (t *headersTable) bucket(key string) *headersBucket {
	bucket := t.buckets[key]
	if bucket == nil {
		if t.buckets == nil {
			t.buckets = make(map[string]*headersBucket)
		}
		bucket = new(headersBucket)
		t.buckets[key] = bucket
	}
	return bucket
}

func (t *headersTable) deleteIfEmpty(key string, bucket *headersBucket) {
	if bucket.any.empty() && len(bucket.all) == 0 {
		delete(t.buckets, key)
	}
}

func (t *headersTable) insert(b *binding) {
	m := &headersMatch{binding: b, wanted: matching.ParseHeaders(b.table)}
	b.match = m
	switch {
	case m.wanted.Any:
		for i := range m.wanted.Pairs {
			t.bucket(m.wanted.Pairs[i].Key()).any.add(b)
		}
	case len(m.wanted.Pairs) == 0:
		t.always.add(b)
	default:
		// Use the pair whose bucket has the fewest bindings: a pair that all
		// bindings have would not narrow the search.
		for i := range m.wanted.Pairs {
			key := m.wanted.Pairs[i].Key()
			n := 0
			if bucket := t.buckets[key]; bucket != nil {
				n = len(bucket.all)
			}
			// The binding will be appended, so the chosen bucket's length is also the binding's index there.
			if i == 0 || n < m.at {
				m.bucketKey, m.at = key, n
			}
		}
		bucket := t.bucket(m.bucketKey)
		bucket.all = append(bucket.all, m)
	}
}

func (t *headersTable) remove(b *binding) {
	m := b.match
	switch {
	case m.wanted.Any:
		for i := range m.wanted.Pairs {
			key := m.wanted.Pairs[i].Key()
			bucket := t.buckets[key]
			bucket.any.remove(b)
			t.deleteIfEmpty(key, bucket)
		}
	case len(m.wanted.Pairs) == 0:
		t.always.remove(b)
	default:
		bucket := t.buckets[m.bucketKey]
		// The bucket's last binding takes m's place.
		last := len(bucket.all) - 1
		moved := bucket.all[last]
		bucket.all[m.at], moved.at = moved, m.at
		bucket.all[last] = nil
		bucket.all = bucket.all[:last]
		t.deleteIfEmpty(m.bucketKey, bucket)
	}
	b.match = nil
}

// match adds the destinations of the matching bindings to w, the state of routing one message.
func (t *headersTable) match(w *walk) {
	t.always.visit(w)
	if len(t.buckets) == 0 {
		return
	}
	var buffer [128]byte
	table := w.parsedHeaders()
	// Look each header up twice: with its value, and then by its name alone (the value nil). A missing bucket is
	// nil, which visit accepts.
	for name, v := range table {
		if v != nil {
			key := matching.AppendKey(buffer[:0], name, v)
			t.buckets[string(key)].visit(table, w)
		}
		key := matching.AppendKey(buffer[:0], name, nil)
		t.buckets[string(key)].visit(table, w)
	}
}

func (b *headersBucket) visit(table amqp.Table, w *walk) {
	if b == nil {
		return
	}
	b.any.visit(w)
	for _, m := range b.all {
		if m.wanted.AllIn(table) {
			w.follow(m.binding)
		}
	}
}
