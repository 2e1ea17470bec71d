package messaging

import (
	"errors"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// EnableConfirms makes the channel confirm its publishes from now on. It numbers them from 1.
func (ch *Channel) EnableConfirms() error {
	if ch.Publisher.mode.Load() == modeTx {
		return amqp.PreconditionFailed("cannot switch from tx to confirm mode")
	}
	ch.conn.counters.count(&ch.conn.tally) // Count the earlier publishes now, or they would count as sent with confirms.
	ch.Publisher.mode.Store(modeConfirm)
	return nil
}

// ReportDuplicates makes a notice precede the confirm of each publish that all its queues have ignored because of its
// deduplication key. The notice may be missing after a change of leader, or at an ack quorum below the majority. The
// rules for an Encode apply. REQUIRES: the channel has not published with confirms yet.
func (p *Publisher) ReportDuplicates(notice func(dst []byte, tag uint64) []byte) {
	p.confirms.appendDuplicate = notice
}

// HasFailedPublish reports whether a publish on the channel has failed through the cluster's fault, for example by a
// timeout. The nack for that publish may not be sent yet. If the result is false, each nack so far means that a
// queue has refused the message. Safe from any goroutine.
func (ch *Channel) HasFailedPublish() bool { return ch.Publisher.confirms.failedPublish.Load() }

// confirms holds the confirm tags of a channel's publishes, and how many of them are answered.
type confirms struct {
	tracer        *tracer
	counts        *channelCounts
	published     atomic.Uint64 // counts the publishes in confirm mode, so it equals the tag of the last one
	failedPublish atomic.Bool   // set before the nack of a publish that no queue has refused: see HasFailedPublish
	// appendDuplicate is nil unless the client has asked for it: see ReportDuplicates.
	appendDuplicate func(dst []byte, tag uint64) []byte

	// The outbox's lock guards these fields.
	total  uint64 // the publishes that have a confirm or a nack
	stored uint64 // those that have a confirm
	unsent outbox.Confirms
	pace   raftgroup.PublisherPace // estimates whether the publisher waits for its confirms
}

// confirmRange is a run of one channel's publishes to one exchange in a submission. The publishes have consecutive
// tags and are consecutive ops.
type confirmRange struct {
	to          *confirms
	exchange    *routing.ExchangeCounts // nil for the stream protocol
	first, last uint64
	op          int  // index of the first publish among the submission's ops
	mandatory   bool // the publishes are nacked if all their queues turn out to be deleted
	refused     bool // the group accepted the submission but refused these publishes
	// shared is set only if the range is a single publish that goes to several groups.
	shared *sharedConfirm
}

// rangeFinder finds the ranges to which a submission's ops belong. For example, a range with the tags 7 to 9 and op 2
// covers the ops 2 to 4.
type rangeFinder struct {
	rest []confirmRange // in the order of the ops
}

// find returns the range that covers an op, or nil if the op gets no confirm. REQUIRES: the calls are in the order of
// the ops.
func (f *rangeFinder) find(op int) *confirmRange {
	for ; len(f.rest) > 0; f.rest = f.rest[1:] {
		r := &f.rest[0]
		if op < r.op {
			return nil
		}
		if op <= r.op+int(r.last-r.first) {
			return r
		}
	}
	return nil
}

// sharedConfirm is a publish that several groups have to confirm. Guarded by the
// outbox's lock.
type sharedConfirm struct {
	left     int // groups that have not answered
	possible int // groups that have not reported their queues as deleted; at 0, a mandatory publish is nacked
	storing  int // groups that have not reported the publish as a duplicate
	refused  bool
}

// errRefused says that a publish was refused. Either a queue is full or is being relocated, or the publish's
// sequence number is so far below the producer's highest that the group can't tell whether it is a retry.
var errRefused = errors.New("broker: a publish was refused")

func isRefusal(r *queue.OpResult) bool {
	return r.Code == queue.TooOld || r.Code == queue.Full || r.Code == queue.Relocating
}

// refusals reports whether a group has refused some of a submission's publishes.
func refusals(results []queue.OpResult) bool {
	for i := range results {
		if isRefusal(&results[i]) {
			return true
		}
	}
	return false
}

// splitRefused splits the ranges so that each refused publish has its own range, which is marked as
// refused. Both arguments are in the order of the submission's ops.
func splitRefused(ranges []confirmRange, results []queue.OpResult) (split []confirmRange) {
	for _, r := range ranges {
		for ; len(results) > 0; results = results[1:] {
			at := results[0].Op - r.op    // the op's index in r
			if at > int(r.last-r.first) { // The result is for an op after this range.
				break
			}
			if at < 0 || !isRefusal(&results[0]) {
				continue
			}
			// Cut r in three: the publishes before the refused one, that publish, and the rest, which stays in r.
			before, refused := r, r
			refused.first += uint64(at)
			refused.last = refused.first
			refused.op = results[0].Op
			refused.refused = true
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
