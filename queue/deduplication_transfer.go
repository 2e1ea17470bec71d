package queue

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file copies a queue's deduplication keys: first to and from checkpoints, and then, as SeenKeys, to backups
// and to the next group of a relocated queue. "Deduplication by a header" in doc.go has the layouts.
//
// A queue knows two kinds of keys. The "held" keys belong to its present messages. A "window" has the keys of recent
// publishes, either for the queue itself or for one deduplicating exchange.

// keysImage is a snapshot of a queue's deduplication keys.
type keysImage struct {
	held    tableImage[KeyHash]
	windows []windowImage
}

type windowImage struct {
	queue    entry.QueueID
	exchange string
	tableImage[windowKey]
}

// hasKeys reports whether the queue knows any deduplication key.
func (q *queueState) hasKeys() bool { return q.keys != nil && q.keys.held.live+q.keys.windowed > 0 }

// snapshotKeys returns a snapshot of the queue's keys. REQUIRES: q.hasKeys().
func (q *queueState) snapshotKeys() *keysImage {
	image := &keysImage{held: imageOf(&q.keys.held)}
	for _, w := range q.keys.windows {
		image.windows = append(image.windows, windowImage{q.id, w.exchange, imageOf(&w.keys)})
	}
	return image
}

func (k *keysImage) tag() byte { return sectionDeduplication }

func (k *keysImage) append(out *blockWriter, b []byte) []byte {
	b = k.held.append(out, b, func(b []byte, key KeyHash) []byte { return append(b, key[:]...) })
	b = binary.AppendUvarint(out.flush(b), uint64(len(k.windows)))
	for _, w := range k.windows {
		b = binary.AppendUvarint(varint.AppendBytes(out.flush(b), w.exchange), uint64(w.count))
		for _, c := range w.chunks {
			for _, key := range c.vals {
				if key != (windowKey{}) { // The zero value is a deleted slot.
					b = appendTime(append(out.flush(b), key.hash[:]...), key.until)
				}
			}
		}
	}
	return b
}

// restore reads what keysImage.append wrote.
func (dd *deduplicator) restore(in *blockReader, q *queueState) {
	k := dd.keysOf(q)
	readTable(in, &k.held, q.hasOrDelays, func() KeyHash { return readKeyHash(in.next()) })
	// k.held maps the queued messages to their keys. Rebuild the opposite index, which a checkpoint omits.
	k.held.each(0, func(id uint64, key KeyHash) bool {
		k.addHolder(id, key)
		return true
	})
	for range in.atMost(maxWindows) {
		exchange := string(readName(in.next()))
		count := in.atMost(uint64(MaxKeys - k.windowed))
		if count == 0 || k.window(exchange) != nil {
			in.fail("window of keys")
			return
		}
		w := k.use(exchange)
		for range count {
			key := windowKey{readKeyHash(in.next()), in.groupTime()}
			if in.failed() || key.until <= 0 {
				in.fail("key of a window")
				return
			}
			k.add(w, key)
		}
	}
}

// hasOrDelays reports whether a message is in the queue, even if the message is not due yet.
func (q *queueState) hasOrDelays(id uint64) bool {
	return q.has(id) || (q.delayed != nil && !q.delayed.messages.lacks(id))
}

func readKeyHash(r *varint.Reader) (key KeyHash) {
	copy(key[:], r.Take(uint64(len(key))))
	return key
}

// SeenKeys is a part of one window of a queue, on its way to a backup or to another group. The keys
// of queued messages are not copied like this, because the receiving queue reads them from the messages' headers.
type SeenKeys struct {
	Queue    entry.QueueID
	Exchange string    // "" for the queue's own window
	Keys     []SeenKey // the oldest first
}

// SeenKey is a key with its remaining time, a whole number of milliseconds; 0 means forever.
type SeenKey struct {
	Hash KeyHash
	Left time.Duration
}

// Append appends the encoding that ParseSeenKeys reads.
func (s *SeenKeys) Append(dst []byte) []byte {
	dst = varint.AppendBytes(binary.LittleEndian.AppendUint64(dst, uint64(s.Queue)), s.Exchange)
	dst = binary.AppendUvarint(dst, uint64(len(s.Keys)))
	for _, key := range s.Keys {
		dst = binary.AppendUvarint(append(dst, key.Hash[:]...), milliseconds(key.Left))
	}
	return dst
}

var errSeenKeys = fmt.Errorf("%w deduplication keys", ErrMalformed)

// ParseSeenKeys decodes the output of SeenKeys.Append. An error wraps ErrMalformed.
func ParseSeenKeys(b []byte) (SeenKeys, error) {
	r := varint.NewReader(b)
	s := readSeenKeys(&r, entry.QueueID(r.Uint64()))
	return s, r.Err(errSeenKeys)
}

func readSeenKeys(r *varint.Reader, q entry.QueueID) SeenKeys {
	s := SeenKeys{Queue: q, Exchange: string(readName(r))}
	for range r.Count(len(KeyHash{}) + 1) {
		s.Keys = append(s.Keys, SeenKey{readKeyHash(r), readMilliseconds(r)})
	}
	return s
}

// Age subtracts a duration from the keys' remaining times, and removes the keys that expire.
func (s *SeenKeys) Age(d time.Duration) {
	kept := s.Keys[:0]
	for _, key := range s.Keys {
		if key.Left == 0 {
			kept = append(kept, key)
			continue
		}
		key.Left -= max(d, 0)
		if key.Left >= time.Millisecond {
			kept = append(kept, key)
		}
	}
	s.Keys = kept
}

// AppendRemember appends an op that adds keys to a window of a queue. The argument "number" is 0 for keys from a
// backup. For a relocation, it is the number in the op Adopt or TakeOver that created the queue in its new group. The
// op is ignored if the queue has another number, so a late op can't affect a later relocation. Brokers understand the
// op from format level 3 on.
func AppendRemember(dst []byte, s *SeenKeys, number uint64) []byte {
	return binary.LittleEndian.AppendUint64(s.Append(append(dst, byte(Remember))), number)
}

// applyRemember applies the op Remember.
func (dd *deduplicator) applyRemember(q *queueState, op *Op) {
	size := uint32(MaxKeys) // The size of an exchange's window is unknown until the next publish through it.
	if op.seen.Exchange == "" {
		size = q.settings.Deduplication.Size
	}
	// A size of 0 means that the queue has no window of its own.
	if size == 0 || (op.Number != 0 && op.Number != q.number()) {
		return
	}
	for _, key := range op.seen.Keys {
		dd.keysOf(q).remember(op.seen.Exchange, size, key.Hash, key.Left, dd.current.now)
	}
}

// NextKeys reads the next part of the queues' windows, and returns false at the end.
func (b *Backlog) NextKeys(s *SeenKeys) bool { return b.windows.next(s, b.now) }

// windowReader reads the images of windows, one chunk at a time.
type windowReader []windowImage

// add adds the windows of a queue.
func (r *windowReader) add(q *queueImage) {
	for _, s := range q.sections {
		if keys, is := s.(*keysImage); is {
			*r = append(*r, keys.windows...)
		}
	}
}

// next reads some keys that have not expired, and returns false at the end.
func (r *windowReader) next(s *SeenKeys, now int64) bool {
	s.Keys = s.Keys[:0]
	// Each round consumes one chunk, until a chunk has a key that has not expired. A deleted slot has the time 0,
	// and so counts as expired.
	for len(s.Keys) == 0 && len(*r) > 0 {
		w := &(*r)[0]
		s.Queue, s.Exchange = w.queue, w.exchange
		for _, key := range w.chunks[0].vals {
			if key.until == never {
				s.Keys = append(s.Keys, SeenKey{Hash: key.hash})
			} else if left := time.Duration(key.until - now).Truncate(time.Millisecond); left > 0 {
				s.Keys = append(s.Keys, SeenKey{key.hash, left})
			}
		}
		w.chunks = w.chunks[1:]
		if len(w.chunks) == 0 {
			*r = (*r)[1:]
		}
	}
	return len(s.Keys) > 0
}
