package amqp091

import (
	"errors"
	"math/bits"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// confirmSelect puts the channel into confirm mode.
func (ch *channel) confirmSelect(m *amqp.ConfirmSelect) error {
	if ch.mode.Load() == modeTx {
		return amqp.PreconditionFailed("cannot switch from tx to confirm mode")
	}
	ch.conn.tally.flush(ch.conn) // Flush first, so that the statistics count earlier publishes as sent without confirms.
	ch.mode.Store(modeConfirm)
	ch.replyUnless(m.NoWait, &amqp.ConfirmSelectOk{})
	return nil
}

// confirms tracks which of a channel's publishes are confirmed, and reports them in as few frames
// as possible. One basic.ack with the flag "multiple" covers all publishes below the lowest
// unconfirmed one.
//
// Publishes to queues of several groups are confirmed out of order. The struct therefore keeps one
// bit for each publish above the lowest unconfirmed one. The outbox's mutex guards the struct.
type confirms struct {
	channel uint16
	// published counts the channel's publishes, so it equals the tag of the last publish.
	published atomic.Uint64
	listed    bool // whether this struct is in outbox.mu.confirms
	closed    bool // the channel is closed: nothing is sent
	// confirms.total counts all tags passed to markConfirmed. confirms.confirmed omits the nacked tags.
	total, confirmed uint64
	// All confirms up to and including the tag confirms.low have been sent.
	low uint64
	// words has a bit for each tag above confirms.low. A bit is set once the tag's confirm was sent.
	// words[0] starts at the tag confirms.base*64. The slice is empty while publishes are confirmed in
	// order.
	words []uint64
	base  uint64
	// unsent holds the tags passed to markConfirmed since the last appendFrames.
	unsent []tagRange
	// pace estimates whether the publisher waits for its confirms.
	pace raftgroup.PublisherPace
}

// tagRange is a run of publishes with consecutive tags and the same result.
type tagRange struct {
	first, last uint64
	nack        bool
}

// markConfirmed notes that the publishes with tags in [first, last] are confirmed, or nacked.
func (c *confirms) markConfirmed(first, last uint64, nack bool) {
	c.total += last - first + 1
	if !nack {
		c.confirmed += last - first + 1
	}
	if n := len(c.unsent); n > 0 && c.unsent[n-1].last+1 == first && c.unsent[n-1].nack == nack {
		c.unsent[n-1].last = last
		return
	}
	c.unsent = append(c.unsent, tagRange{first, last, nack})
}

// arePipelining reports whether all publishers in a submission keep sending without waiting for a
// confirm.
func (o *outbox) arePipelining(publishes []confirmRange) bool {
	if len(publishes) == 0 {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	all := true
	for _, r := range publishes {
		all = r.to.pace.IsPipelining(r.to.published.Load()-r.to.total) && all
	}
	return all
}

// appendFrames appends basic.ack and basic.nack for the tags marked since the last call.
// Nacks come first, one for each publish, so that an ack with the flag "multiple" cannot cover them.
func (c *confirms) appendFrames(dst []byte) []byte {
	if c.closed {
		c.unsent = nil
		return dst
	}
	for _, r := range c.unsent {
		for tag := r.first; r.nack && tag <= r.last; tag++ {
			dst = amqp.AppendNack(dst, c.channel, tag, false)
		}
		c.setBits(r.first, r.last)
	}
	c.advance()
	// One ack with the flag "multiple" covers all tags up to c.low.
	var top, count uint64
	for _, r := range c.unsent {
		if !r.nack && r.first <= c.low {
			last := min(r.last, c.low)
			count += last - r.first + 1
			top = max(top, last)
		}
	}
	if count > 0 {
		dst = amqp.AppendAck(dst, c.channel, top, count > 1)
	}
	for _, r := range c.unsent {
		for tag := max(r.first, c.low+1); !r.nack && tag <= r.last; tag++ {
			dst = amqp.AppendAck(dst, c.channel, tag, false)
		}
	}
	if cap(c.unsent) > 64 {
		c.unsent = nil
	}
	c.unsent = c.unsent[:0]
	return dst
}

// setBits sets the bits of the tags in [first, last]. If those tags directly follow c.low, it just
// advances c.low.
func (c *confirms) setBits(first, last uint64) {
	if len(c.words) == 0 {
		if first == c.low+1 {
			c.low = last
			return
		}
		c.base = (c.low + 1) / 64
	}
	for need := last/64 - c.base; uint64(len(c.words)) <= need; {
		c.words = append(c.words, 0)
	}
	for tag := first; tag <= last; {
		word, bit := tag/64-c.base, tag%64
		n := min(64-bit, last-tag+1)
		c.words[word] |= (^uint64(0) >> (64 - n)) << bit
		tag += n
	}
}

// advance raises c.low until the next tag's bit is not set, and frees the words below that tag.
func (c *confirms) advance() {
	for len(c.words) > 0 {
		next := c.low + 1
		if next/64 > c.base {
			c.words, c.base = c.words[1:], c.base+1
			continue
		}
		bit := next % 64
		run := uint64(bits.TrailingZeros64(^(c.words[0] >> bit)))
		run = min(run, 64-bit)
		c.low += run
		if bit+run < 64 {
			break
		}
	}
	if len(c.words) == 1 && c.words[0]>>((c.low+1)%64) == 0 && (c.low+1)/64 == c.base || len(c.words) == 0 {
		c.words = nil
	}
}

// confirmRange is a run of one channel's publishes in a submission. The publishes have consecutive
// tags and are consecutive ops.
type confirmRange struct {
	to          *confirms
	first, last uint64
	op          int  // index of the first publish among the submission's ops
	refused     bool // the group accepted the submission but refused these publishes
	// shared is set only if the range is a single publish that goes to several groups.
	shared *sharedConfirm
}

// sharedConfirm is a publish that several groups have to confirm. Guarded by the
// outbox's mutex.
type sharedConfirm struct {
	left     int // groups that have not answered
	possible int // groups that may have stored the publish: see refuseOrphans
	refused  bool
}

// errRefused says that a publish was refused. Either a queue is full, or the publish's sequence
// number is too far below the producer's highest sequence number.
var errRefused = errors.New("broker: a publish was refused")

func isRefusal(r *queue.OpResult) bool { return r.Code == queue.TooOld || r.Code == queue.Full }

// refusals reports whether a group has refused some of a submission's publishes.
func refusals(results []queue.OpResult) bool {
	for i := range results {
		if isRefusal(&results[i]) {
			return true
		}
	}
	return false
}

// refuseOrphans returns the results with a refusal for each publish whose queues were all deleted. A
// queue leaves its group before it leaves the topology, so such a publish still has a route and causes
// no basic.return. Ordinary clients get an ack for it, as in RabbitMQ. A link (such as a shovel) needs
// a refusal instead, because after an ack the link would ack the lost message at its source.
// A publish to several groups is refused once the last of those groups has reported no queue.
func (o *outbox) refuseOrphans(ranges []confirmRange, results []queue.OpResult) []queue.OpResult {
	o.mu.Lock()
	defer o.mu.Unlock()
	results = slices.Clone(results)
	for i, result := range results {
		if result.Code != queue.NoQueue {
			continue
		}
		if at := slices.IndexFunc(ranges, func(r confirmRange) bool { return r.shared != nil && r.op == result.Op }); at >= 0 {
			shared := ranges[at].shared
			if shared.possible--; shared.possible > 0 {
				continue
			}
		}
		results[i].Code = queue.Full
	}
	return results
}

// splitRefused splits the ranges so that each refused publish has its own range, which is marked as
// refused. Both arguments are in the order of the submission's ops.
func splitRefused(ranges []confirmRange, results []queue.OpResult) (split []confirmRange) {
	for _, r := range ranges {
		for ; len(results) > 0; results = results[1:] {
			at := results[0].Op - r.op // the op's index in r
			if at > int(r.last-r.first) {
				break
			}
			if at < 0 || !isRefusal(&results[0]) {
				continue
			}
			before, refused := r, r
			refused.first += uint64(at)
			refused.last, refused.refused = refused.first, true
			if at > 0 {
				before.last = refused.first - 1
				split = append(split, before)
			}
			split = append(split, refused)
			r.first, r.op = refused.first+1, results[0].Op+1
		}
		if r.first <= r.last {
			split = append(split, r)
		}
	}
	return split
}
