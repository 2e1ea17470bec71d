package queue

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

const (
	// producerMemory is how long a producer is remembered after its last publish.
	producerMemory = 24 * time.Hour
	// maxProducers and maxProducerBytes bound the producers of a group. Above either limit, the least
	// recently active producers are forgotten.
	maxProducers     = 100_000
	maxProducerBytes = 64 << 20
	// maxProducerName is the maximum size of a producer, vhost or user name, in bytes.
	maxProducerName = 255
	// producerBytes estimates a producer's memory, excluding its name and window.
	producerBytes = 160
)

// producers tracks the clients that number their publishes, so that a publish is enqueued only once
// even if it is retried in another session. This state, and the choice of producers to evict,
// depend only on the applied entries.
//
// enqueuer.enqueue asks isNew before it stores a numbered publish. It calls remember afterwards, if a queue has stored
// the message and none has refused it. So the retry of a refused publish still counts as new.
//
// The group knows only a producer's last ProducerWindow (8192) numbers. If the highest is 10,000, these are the cases:
//
//	sequence number                 outcome
//	above 10,000                    new
//	1809 to 10,000, not enqueued    new
//	1809 to 10,000, enqueued        a duplicate, which is dropped without an error
//	up to 1808, "below the window"  refused with TooOld, because the group can't tell whether it was enqueued
type producers struct {
	current  *currentEntry
	queues   *queueSet
	sessions *sessionTable

	producerList

	byKey              map[string]*producer
	withoutUser        int       // how many producers in byKey have no user, such as those from version 0.1.0
	bytes              int       // the estimated memory of all producers
	maxCount, maxBytes int       // limits on the number of producers and on their memory
	last               *producer // the producer that was looked up last
	snapshots          uint64    // the number of snapshots taken so far
}

// producer is the deduplication state of one producer. A window records which of the producer's last ProducerWindow
// sequence numbers were enqueued. Most producers have only one window. producer_epochs.go and producer_queues.go
// explain the additional ones.
type producer struct {
	key          string // its encoded vhost, name and user: see splitProducer
	hasUser      bool
	seen         int64         // batch time of its last publish
	window       dedupWindow   // the enqueued sequence numbers, except those in epochWindows
	epochWindows []epochWindow // additional windows, for publishes to relocated queues or to single queues
	// targets has one bit (queueBit) set for each queue that may have got a publish from this producer. A relocated
	// queue takes along only the producers in which that queue's bit is set. The field is not part of the replicated
	// state.
	targets     uint64
	snapshots   uint64 // the value of producers.snapshots when the windows were made or last copied: see unshare
	prev, next  *producer
	countedSize int // its share of producers.bytes
}

func newProducers(current *currentEntry, queues *queueSet, sessions *sessionTable) producers {
	return producers{
		current: current, queues: queues, sessions: sessions,
		byKey: make(map[string]*producer), maxCount: maxProducers, maxBytes: maxProducerBytes,
	}
}

// splitProducer splits a producer's key into vhost, name and user, as AppendProducerSequence encodes
// them. The user is optional.
func splitProducer(key []byte) (vhost, producer, user []byte) {
	r := varint.NewReader(key)
	vhost, producer = r.Bytes(), r.Bytes()
	if r.Len() > 0 {
		user = r.Bytes()
	}
	return vhost, producer, user
}

// find returns a producer, or nil. It caches the last result, because most publishes of an entry
// are from the same producer.
func (ps *producers) find(key []byte) *producer {
	if p := ps.last; p != nil && p.key == string(key) {
		return p
	}
	p := ps.byKey[string(key)]
	if p != nil {
		ps.last = p
	}
	return p
}

// remember records that a publish was enqueued.
//
// REQUIRES: the publish is new, and its sequence number is not below the producer's deduplication window.
func (ps *producers) remember(op *Op, now int64) {
	p := ps.find(op.producer)
	isFirst := p == nil
	if isFirst {
		p = ps.create(op)
	}
	ps.unshare(p)
	p.add(op)
	ps.count(p)
	ps.touch(p, now)
	// A checksum marks a link's publish, and each link may have only a limited number of producers: see checked.go.
	if isFirst && op.checksum != 0 {
		ps.limitLink()
	}
	for ps.exceedLimits() {
		ps.forget(ps.oldest)
	}
}

// create adds the producer of a publish.
func (ps *producers) create(op *Op) *producer {
	hasUser := op.withoutUser != nil // This copy of the key without its user is nil if the key names no user.
	p := &producer{key: string(op.producer), hasUser: hasUser, snapshots: ps.snapshots}
	ps.add(p)
	ps.last = p
	return p
}

// unshare must precede each change of a producer's windows. A snapshot shares their memory, so unshare copies them if
// a snapshot was taken since they were made or last copied.
func (ps *producers) unshare(p *producer) {
	if p.snapshots == ps.snapshots {
		return
	}
	p.window.unshare()
	p.epochWindows = cloneWindows(p.epochWindows)
	p.snapshots = ps.snapshots
}

// exceedLimits reports whether the producers are too many or too large. A single producer is never too large.
func (ps *producers) exceedLimits() bool {
	return len(ps.byKey) > ps.maxCount || (ps.bytes > ps.maxBytes && ps.oldest != ps.newest)
}

// add adds a producer at the end of the list.
func (ps *producers) add(p *producer) {
	ps.byKey[p.key] = p
	if !p.hasUser {
		ps.withoutUser++
	}
	ps.append(p)
}

// touch puts a producer at the end of the list.
func (ps *producers) touch(p *producer, now int64) {
	p.seen = now
	if p != ps.newest {
		ps.unlink(p)
		ps.append(p)
	}
}

// forgetIdle forgets producers that have been idle for producerMemory. O(forgotten).
func (ps *producers) forgetIdle(now int64) {
	for ps.oldest != nil && now-ps.oldest.seen >= int64(producerMemory) {
		ps.forget(ps.oldest)
	}
}

func (ps *producers) forget(p *producer) {
	ps.unlink(p)
	delete(ps.byKey, p.key)
	if !p.hasUser {
		ps.withoutUser--
	}
	ps.bytes -= p.countedSize
	ps.last = nil
}

// count updates ps.bytes after a producer has changed.
func (ps *producers) count(p *producer) {
	size := producerBytes + len(p.key) + p.window.size()
	for i := range p.epochWindows {
		size += epochWindowBytes + p.epochWindows[i].size()
	}
	ps.bytes += size - p.countedSize
	p.countedSize = size
}

// isNew reports whether a producer's publish should be enqueued: see the table at the type producers. If not, it
// records the reason in fx. In either case, a known producer counts as active, and op.epoch is set for the later steps
// of the enqueue. findEnqueued explains that epoch.
func (ps *producers) isNew(ordinal int, op *Op, fx *Effects) bool {
	if p := ps.find(op.producer); p != nil {
		ps.touch(p, ps.current.now)
	}
	op.epoch = ps.queues.epochOf(op)
	p := ps.findEnqueued(op, op.epoch)
	switch {
	case p == nil:
		return true
	case p.below(op.Sequence):
		p.refuse(ordinal, op, fx)
		// A gateway that repeats the submission must learn of the refusal again, so the session records it too.
		ps.sessions.rememberRefusal(ordinal) // The producer may be forgotten before the submission is repeated.
	default:
		fx.Duplicates++
		fx.Losses.repeated(ps.current.index, op)
	}
	return false
}

// findEnqueued returns the producer that has already enqueued a publish's sequence number, or whose window has moved
// past that number. It returns nil if the publish is new.
//
// The epoch identifies the latest relocation that brought one of the publish's queues to this group, or is 0. An
// enqueue from before that relocation doesn't count, because it could not reach that queue: see producer_epochs.go.
//
// Example: publish 7 goes to the queues A and B, but only A is in this group, and stores it. Then B is relocated here,
// and the producer retries. The retry has B's epoch, so it counts as new. enqueuer.enqueue then skips each queue that
// has the message already, such as A (hasPublish).
func (ps *producers) findEnqueued(op *Op, epoch uint64) *producer {
	if p := ps.find(op.producer); p != nil && p.wasEnqueued(op, epoch) {
		return p
	}
	// Version 0.1.0 recorded producers without users, so also try the key without its user. Such a producer gets no
	// new sequence numbers, so it is forgotten a day after the upgrade.
	if op.withoutUser != nil && ps.withoutUser > 0 {
		if p := ps.byKey[string(op.withoutUser)]; p != nil && p.wasEnqueued(op, epoch) {
			return p
		}
	}
	return nil
}

// refuse records that a publish is refused because its sequence number is too low.
func (p *producer) refuse(ordinal int, op *Op, fx *Effects) {
	fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: TooOld, N: p.highest()})
	vhost, name, _ := op.Producer()
	fx.TooOld = append(fx.TooOld, SequencedPublish{string(vhost), string(name), op.Sequence, p.highest()})
}

// producerList is a doubly linked list of producers, ordered by their last publishes.
type producerList struct{ oldest, newest *producer }

func (l *producerList) append(p *producer) {
	p.prev, p.next = l.newest, nil
	if p.prev != nil {
		p.prev.next = p
	} else {
		l.oldest = p
	}
	l.newest = p
}

func (l *producerList) unlink(p *producer) {
	if p.prev != nil {
		p.prev.next = p.next
	} else {
		l.oldest = p.next
	}
	if p.next != nil {
		p.next.prev = p.prev
	} else {
		l.newest = p.prev
	}
}
