package messaging

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/confirmed"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// EnableConfirms makes the channel confirm its publishes from now on. It numbers them from 1.
func (ch *Channel) EnableConfirms() error {
	if ch.mode.Load() == modeTx {
		return amqp.PreconditionFailed("cannot switch from tx to confirm mode")
	}
	ch.conn.tally.flush(ch.conn) // Flush first, so that the statistics count earlier publishes as sent without confirms.
	ch.mode.Store(modeConfirm)
	return nil
}

// HasFailedPublish reports whether the channel has nacked a publish, or is about to, because the cluster has not
// answered. If not, each nack so far stands for a queue's refusal. Safe from any goroutine.
func (ch *Channel) HasFailedPublish() bool { return ch.confirms.failed.Load() }

// confirms is a channel's state in confirm mode. The outbox's mutex guards it.
type confirms struct {
	// published counts the channel's publishes, so it equals the tag of the last publish.
	published atomic.Uint64
	// failed is set before the nack of a publish that no queue has refused: see Channel.HasFailedPublish.
	failed atomic.Bool
	listed bool // whether the channel is in outbox.mu.confirms
	closed bool // the channel is closed: nothing is sent
	// confirms.total counts all tags passed to outbox.putConfirms. confirms.stored omits the nacked tags.
	total, stored uint64
	tags          confirmed.Tags
	// pace estimates whether the publisher waits for its confirms.
	pace raftgroup.PublisherPace
}

// putConfirms notes that the publishes with tags in [first, last] are confirmed, or nacked. The confirms
// are encoded only when the writer takes them, so that one can cover as many publishes as possible.
// REQUIRES: mu held.
func (o *outbox) putConfirms(ch *Channel, first, last uint64, nack bool) {
	c := &ch.confirms
	c.total += last - first + 1
	if !nack {
		c.stored += last - first + 1
	}
	if c.closed {
		return
	}
	c.tags.Add(first, last, nack)
	if !c.listed {
		c.listed = true
		o.mu.confirms = append(o.mu.confirms, ch)
	}
	o.signal()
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
		c := &r.to.confirms
		all = c.pace.IsPipelining(c.published.Load()-c.total) && all
	}
	return all
}

// confirmRange is a run of one channel's publishes in a submission. The publishes have consecutive
// tags and are consecutive ops.
type confirmRange struct {
	to          *Channel
	first, last uint64
	op          int  // index of the first publish among the submission's ops
	mandatory   bool // the publishes must reach a queue: see refuseOrphans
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

// refuseOrphans returns the results with a refusal for each mandatory publish whose queues were all
// deleted. A queue leaves its group before it leaves the topology, so such a publish still had a
// route. Its body is gone and can't be returned, and an ack alone would say that a queue has it.
// A publish to several groups is refused once the last of those groups has reported no queue.
func (o *outbox) refuseOrphans(ranges []confirmRange, results []queue.OpResult) []queue.OpResult {
	o.mu.Lock()
	defer o.mu.Unlock()
	results = slices.Clone(results)
	for i, result := range results {
		for len(ranges) > 0 && ranges[0].op+int(ranges[0].last-ranges[0].first) < result.Op {
			ranges = ranges[1:]
		}
		if result.Code != queue.NoQueue || len(ranges) == 0 || ranges[0].op > result.Op || !ranges[0].mandatory {
			continue
		}
		if shared := ranges[0].shared; shared != nil {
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
