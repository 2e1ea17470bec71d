package topology

import (
	"encoding/binary"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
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

// headersMatch is a binding's arguments, prepared for comparing.
type headersMatch struct {
	binding *binding
	any     bool
	pairs   []headersPair
	// These fields locate a binding with x-match "all": they hold the key of the binding's bucket, and
	// the binding's index in that bucket.
	under string
	at    int
}

// headersPair is a header that a binding requires.
type headersPair struct {
	name   string
	exists bool   // true if the binding's argument is void; the header then may have any value
	value  string // encoded by appendValue
}

func (p *headersPair) bucket() string {
	b := varint.AppendBytes(nil, p.name)
	if p.exists {
		return string(append(b, existsTag))
	}
	return string(append(b, p.value...))
}

// A value's encoding begins with a tag, so that values of different kinds never encode alike.
const (
	existsTag = '?'
	voidTag   = 'v'
	boolTag   = 't'
	numberTag = 'n'
	stringTag = 's'
	otherTag  = 'o'
)

// appendValue encodes a value so that two values have the same bytes if RabbitMQ's headers exchange
// regards them as equal. RabbitMQ compares Erlang terms with ==. So the type and width of a number
// don't matter (1, 1.0 and the timestamp 1 are equal), nor does the AMQP type of a string (long
// string or byte array).
func appendValue(dst []byte, v any) []byte {
	switch v := v.(type) {
	case nil:
		return append(dst, voidTag)
	case bool:
		return append(dst, boolTag, byte(boolInt(v)))
	case string:
		return append(append(dst, stringTag), v...)
	case []byte:
		return append(append(dst, stringTag), v...)
	case time.Time:
		return strconv.AppendInt(append(dst, numberTag), v.Unix(), 10)
	case float32:
		return appendFloat(dst, float64(v))
	case float64:
		return appendFloat(dst, v)
	}
	if n, ok := amqp.Integer(v); ok {
		return strconv.AppendInt(append(dst, numberTag), n, 10)
	}
	return append(append(dst, otherTag), encodeValue(v)...)
}

// encodeValue encodes decimals, tables and arrays. The encoding includes the types of their fields,
// because Erlang's comparison distinguishes those types. encodeValue returns a new slice, so that the
// caller's buffer can stay on the stack.
func encodeValue(v any) []byte {
	b, err := amqp.AppendTable(nil, amqp.Table{"": v})
	if err != nil { // no parsed table has such a value
		return nil
	}
	return b
}

func appendFloat(dst []byte, f float64) []byte {
	if f == math.Trunc(f) && !math.IsInf(f, 0) {
		if math.Abs(f) < 1<<63 {
			return strconv.AppendInt(append(dst, numberTag), int64(f), 10)
		}
		whole, _ := big.NewFloat(f).Int(nil)
		return append(append(dst, numberTag), whole.String()...)
	}
	return binary.BigEndian.AppendUint64(append(dst, numberTag, '.'), math.Float64bits(f))
}

// newHeadersMatch parses a binding's arguments. x-match defaults to "all". Other arguments that
// begin with "x-" are ignored, unless x-match is "all-with-x" or "any-with-x".
func newHeadersMatch(b *binding) *headersMatch {
	mode, _ := b.table["x-match"].(string)
	m := &headersMatch{binding: b, any: strings.HasPrefix(mode, "any")}
	withX := strings.HasSuffix(mode, "-with-x")
	for name, v := range b.table {
		if name == "x-match" || (strings.HasPrefix(name, "x-") && !withX) {
			continue
		}
		p := headersPair{name: name, exists: v == nil}
		if v != nil {
			p.value = string(appendValue(nil, v))
		}
		m.pairs = append(m.pairs, p)
	}
	slices.SortFunc(m.pairs, func(a, b headersPair) int { return strings.Compare(a.name, b.name) })
	return m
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

func (t *headersTable) release(key string, bucket *headersBucket) {
	if bucket.any.empty() && len(bucket.all) == 0 {
		delete(t.buckets, key)
	}
}

func (t *headersTable) insert(b *binding) {
	m := newHeadersMatch(b)
	b.match = m
	switch {
	case m.any:
		for i := range m.pairs {
			t.bucket(m.pairs[i].bucket()).any.add(b)
		}
	case len(m.pairs) == 0:
		t.always.add(b)
	default:
		// Use the pair whose bucket has the fewest bindings: a pair that all
		// bindings have would not narrow the search.
		for i := range m.pairs {
			key := m.pairs[i].bucket()
			n := 0
			if bucket := t.buckets[key]; bucket != nil {
				n = len(bucket.all)
			}
			if i == 0 || n < m.at {
				m.under, m.at = key, n
			}
		}
		bucket := t.bucket(m.under)
		bucket.all = append(bucket.all, m)
	}
}

func (t *headersTable) remove(b *binding) {
	m := b.match
	switch {
	case m.any:
		for i := range m.pairs {
			key := m.pairs[i].bucket()
			bucket := t.buckets[key]
			bucket.any.remove(b)
			t.release(key, bucket)
		}
	case len(m.pairs) == 0:
		t.always.remove(b)
	default:
		bucket := t.buckets[m.under]
		last := len(bucket.all) - 1
		moved := bucket.all[last]
		bucket.all[m.at], moved.at = moved, m.at
		bucket.all[last] = nil
		bucket.all = bucket.all[:last]
		t.release(m.under, bucket)
	}
	b.match = nil
}

// match visits the bindings that the message's headers match.
func (t *headersTable) match(w *walk) {
	t.always.visit(w)
	if len(t.buckets) == 0 {
		return
	}
	var buffer [128]byte
	table := w.headersTable()
	for name, v := range table {
		key := varint.AppendBytes(buffer[:0], name)
		n := len(key)
		if v != nil {
			key = appendValue(key, v)
			t.buckets[string(key)].visit(table, w)
		}
		key = append(key[:n], existsTag)
		t.buckets[string(key)].visit(table, w)
	}
}

func (b *headersBucket) visit(table amqp.Table, w *walk) {
	if b == nil {
		return
	}
	b.any.visit(w)
	for _, m := range b.all {
		if m.holds(table) {
			w.follow(m.binding)
		}
	}
}

// holds reports whether the message's headers contain every pair that m requires.
func (m *headersMatch) holds(table amqp.Table) bool {
	var buffer [64]byte
	for i := range m.pairs {
		p := &m.pairs[i]
		v, found := table[p.name]
		if !found {
			return false
		}
		if !p.exists && string(appendValue(buffer[:0], v)) != p.value {
			return false
		}
	}
	return true
}
