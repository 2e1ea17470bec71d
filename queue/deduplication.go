package queue

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file decides whether a publish is a duplicate by one of its headers. deduplication_keys.go
// holds the keys, deduplication_sweep.go frees the expired ones, and deduplication_transfer.go takes
// the keys to checkpoints, backups and other groups.

const (
	// MaxKeys is the highest number of keys in all windows of one queue together.
	MaxKeys = 1_000_000
	// MoveUser is the user of the producers that move messages from one queue to another.
	MoveUser = "mirrormq move"
	// keyTTLHeader overrides Deduplication.TTL for one message.
	keyTTLHeader = "x-cache-ttl"
)

// Deduplication says how a queue or an exchange recognizes duplicates. The zero value turns
// deduplication off.
type Deduplication struct {
	Header string // the header that holds a message's key; at most 255 bytes
	// Size is how many of the latest keys are remembered, at most MaxKeys. These keys are called the
	// window. If Size is 0, a queue has no window: it knows the keys of the messages that it holds.
	Size uint32
	TTL  time.Duration // how long a key stays in the window, in whole milliseconds; 0 means forever
}

// whileQueued reports whether a key is known for as long as its message is in the queue.
func (d *Deduplication) whileQueued() bool { return d.Header != "" && d.Size == 0 }

func (d *Deduplication) append(dst []byte) []byte {
	dst = binary.AppendUvarint(varint.AppendBytes(dst, d.Header), uint64(d.Size))
	return binary.AppendUvarint(dst, milliseconds(d.TTL))
}

func readDeduplication(r *varint.Reader) Deduplication {
	d := Deduplication{Header: string(readName(r)), Size: uint32(r.AtMost(MaxKeys)), TTL: readMilliseconds(r)}
	if d.Header == "" {
		r.Fail("header of a deduplication")
	}
	return d
}

// readDeduplicationSetting reads the value of the field tagDeduplication.
func readDeduplicationSetting(r *varint.Reader) Deduplication {
	value := varint.NewReader(r.Bytes())
	d := readDeduplication(&value)
	if value.Failed() || value.Len() > 0 {
		r.Fail("deduplication")
	}
	return d
}

// DeduplicatingExchange is an exchange that a publish has passed. Each queue behind the exchange
// keeps a window for it.
type DeduplicatingExchange struct {
	Name          string
	Deduplication                 // Size is not 0
	Queues        []entry.QueueID // the queues behind the exchange in ascending order, or none for all target queues
}

// AppendDeduplicated appends the exchanges that deduplicate the message that the caller enqueues
// next. Call it after AppendProducerSequence, and before all other ops that precede an enqueue.
// Brokers understand the op from format level 3 on.
func AppendDeduplicated(dst []byte, exchanges []DeduplicatingExchange) []byte {
	var b []byte
	for i := range exchanges {
		x := &exchanges[i]
		b = binary.AppendUvarint(x.append(varint.AppendBytes(b, x.Name)), uint64(len(x.Queues)))
		for _, q := range x.Queues {
			b = binary.LittleEndian.AppendUint64(b, uint64(q))
		}
	}
	return varint.AppendBytes(append(dst, byte(Deduplicated)), b)
}

// deduplicationCache saves work between the ops of an entry, and between the queues of an op. Its
// byte slices point into the entry's payload.
type deduplicationCache struct {
	encoded   []byte // the fields of the last op Deduplicated
	exchanges []DeduplicatingExchange
	value     []byte // the header value that was hashed last
	hash      KeyHash
	isUnused  bool // the reader needs no exchanges, and so saves their allocations
}

// readDeduplicated reads the fields of the op Deduplicated, and the kind of the next op.
func (o *Op) readDeduplicated(r *varint.Reader) {
	c := &o.deduplication
	// Decode the exchanges only if their bytes differ from those in the previous op Deduplicated.
	if encoded := r.Bytes(); !c.isUnused && !bytes.Equal(encoded, c.encoded) {
		c.encoded, c.exchanges = encoded, decodeExchanges(encoded, r)
	}
	o.exchanges = c.exchanges
	o.Kind = Kind(r.Byte())
}

// decodeExchanges decodes the fields of an op Deduplicated. It reports an error to the op's reader r.
func decodeExchanges(encoded []byte, r *varint.Reader) (exchanges []DeduplicatingExchange) {
	for fields := varint.NewReader(encoded); fields.Len() > 0 && !r.Failed(); {
		x := DeduplicatingExchange{Name: string(readName(&fields)), Deduplication: readDeduplication(&fields)}
		for range fields.Count(8) {
			x.Queues = append(x.Queues, entry.QueueID(fields.Uint64()))
		}
		if fields.Failed() || x.Name == "" || x.Size == 0 {
			r.Fail("deduplicating exchange")
		}
		exchanges = append(exchanges, x)
	}
	return exchanges
}

// KeyHash stands for a deduplication key. Clients choose the keys, and a collision would lose a
// message, so the hash is a cryptographic one: the first half of SHA-256.
type KeyHash [16]byte

// keyOf returns the hash of the key in a header of an enqueue. ok is false if the header is missing or empty.
func (o *Op) keyOf(headers amqp.RawTable, header string) (key KeyHash, ok bool) {
	f, _ := headers.Lookup(header)
	if len(f.Bytes) == 0 {
		return key, false
	}
	c := &o.deduplication
	// Reuse the last hash if the value has the same address in the payload. It is then the same header of the same
	// message, which was just hashed, for example for another target queue.
	if len(c.value) == 0 || &c.value[0] != &f.Bytes[0] {
		c.value, c.hash = f.Bytes, hashKey(f)
	}
	return c.hash, true
}

// hashKey hashes a header's value. Client libraries choose the width of an integer, and whether a
// text is a string or a byte array, so these differences don't count.
func hashKey(f amqp.RawField) KeyHash {
	var number [8]byte
	value, kind := f.Bytes, f.Type
	if n, ok := f.Integer(); ok {
		value, kind = binary.BigEndian.AppendUint64(number[:0], uint64(n)), 'l'
	} else if _, ok := f.Text(); ok {
		kind = 'S'
	}
	sum := sha256.Sum256(value)
	// Equal bytes of different AMQP types are different keys. 'l' stands for all integers, and 'S' for all texts.
	sum[0] ^= kind
	return KeyHash(sum[:len(KeyHash{})])
}

// keyTTL returns how long a message's key stays in a window. The header keyTTLHeader may give that time in
// milliseconds, as a number or as a text. If it is missing or invalid, the usual TTL applies. If it is 0, the key
// is not remembered.
func keyTTL(headers amqp.RawTable, usual time.Duration) (ttl time.Duration, remembered bool) {
	f, _ := headers.Lookup(keyTTLHeader)
	ms, ok := f.Integer()
	if text, is := f.Text(); is {
		parsed, err := strconv.ParseInt(string(text), 10, 64)
		ms, ok = parsed, err == nil
	}
	if !ok || ms < 0 {
		return usual, true
	}
	return time.Duration(min(uint64(ms), maxTTLMillis)) * time.Millisecond, ms > 0
}

// deduplicates reports whether the queue has to look at the headers of an enqueue.
func (q *queueState) deduplicates(op *Op) bool {
	return q.settings.Deduplication.Header != "" || op.exchanges != nil
}

// deduplicator owns the deduplication keys of all queues (queueState.keys), and checks publishes against them.
type deduplicator struct {
	current *currentEntry
	entries *liveEntries // knows whether the message that holds a key has expired

	pools *keyPools // nil until a queue deduplicates
}

// inUse reports whether any queue has had deduplication keys.
func (dd *deduplicator) inUse() bool { return dd.pools != nil }

// eachKey calls fn for the keys of a publish to q: one for the queue's own deduplication, whose exchange is "", and
// one for each deduplicating exchange that the publish has passed on its way to q. It calls nothing for a moved
// message, or for one that was once dead-lettered (it has the header x-death). Those repeat an earlier message on
// purpose, and must not count as duplicates.
func (dd *deduplicator) eachKey(q *queueState, op *Op, fn func(exchange string, d *Deduplication, key KeyHash)) {
	headers := dd.current.headersOf(op)
	if _, died := headers.Lookup("x-death"); died {
		return
	}
	if _, _, user := op.Producer(); op.Sequence > 0 && string(user) == MoveUser {
		return
	}
	if own := &q.settings.Deduplication; own.Header != "" {
		if key, ok := op.keyOf(headers, own.Header); ok {
			fn("", own, key)
		}
	}
	for i := range op.exchanges {
		x := &op.exchanges[i]
		if _, behind := slices.BinarySearch(x.Queues, q.id); behind || len(x.Queues) == 0 {
			if key, ok := op.keyOf(headers, x.Header); ok {
				fn(x.Name, &x.Deduplication, key)
			}
		}
	}
}

// isDuplicate reports whether q knows a key of a publish.
func (dd *deduplicator) isDuplicate(q *queueState, op *Op) (known bool) {
	if q.keys != nil {
		dd.eachKey(q, op, func(exchange string, d *Deduplication, key KeyHash) {
			if d.whileQueued() {
				known = known || dd.isHeld(q, key)
			} else {
				known = known || q.keys.window(exchange).has(key, dd.current.now)
			}
		})
	}
	return known
}

// isHeld reports whether a queued message holds a key. If that message has expired, isHeld frees the key. An expired
// message is never delivered, but is removed only at the head of the queue, so its key could otherwise keep new
// messages out for a long time. Several messages may hold one key (see hold). Their ids are then not known, so the
// key counts as held without a check for expiry.
func (dd *deduplicator) isHeld(q *queueState, key KeyHash) bool {
	h := q.keys.holders[key]
	if h.count != 1 {
		return h.count > 0
	}
	// With exactly one holder, h.ids is that message's id. A message of the current entry counts as unexpired,
	// because the entry's time, from which its expiry is computed, is not recorded yet.
	if r, ok := q.messages.get(h.ids); ok && r.index() < dd.current.index && dd.entries.expiry(q, h.ids, r) <= dd.current.now {
		q.keys.release(h.ids, h.ids)
		return false
	}
	return true
}

// freeKeys frees the keys of messages that will never be delivered again. Such messages stay in the
// queue for as long as their dead letters are not accepted.
func (q *queueState) freeKeys(r entry.Range) {
	if q.keys != nil {
		q.keys.release(uint64(r.First), uint64(r.Last))
	}
}

// remember adds the keys of a publish that q has accepted to its windows.
func (dd *deduplicator) remember(q *queueState, op *Op, fx *Effects) {
	dd.eachKey(q, op, func(exchange string, d *Deduplication, key KeyHash) {
		if d.whileQueued() {
			return // There is no window: deduplicator.hold has recorded the key with the message.
		}
		if ttl, remembered := keyTTL(dd.current.headersOf(op), d.TTL); remembered {
			dd.keysOf(q).remember(exchange, d.Size, key, ttl, dd.current.now)
			// The leader plans the sweep of expired keys only for queues in fx.Touched. Enqueuing a ready message has
			// listed the queue there already, but enqueuing a delayed message has not.
			dd.current.touch(q, fx)
		}
	})
}

// hold records the key of a message that enters a queue. It does so even for a moved message or a former dead
// letter, which eachKey exempts from the check for duplicates. REQUIRES: the queue's Deduplication.whileQueued is
// true.
func (dd *deduplicator) hold(q *queueState, id uint64, op *Op) {
	if key, ok := op.keyOf(dd.current.headersOf(op), q.settings.Deduplication.Header); ok {
		dd.keysOf(q).hold(id, key)
	}
}

// forgetObsoleteKeys is called before a queue's deduplication changes to "next". It forgets the queue's own keys if the
// header changes, or if the queue gains or loses its window. The windows of exchanges stay.
func (q *queueState) forgetObsoleteKeys(next Deduplication) {
	before := q.settings.Deduplication
	if q.keys != nil && (next.Header != before.Header || next.whileQueued() != before.whileQueued()) {
		q.keys.forgetOwn()
	}
}
