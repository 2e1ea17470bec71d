package messaging

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// producers holds what a connection knows of its producers, whatever their channels. It names a publish's producer.
// The reader owns it.
type producers struct {
	client *clientInfo

	unrefreshed  bool   // a publish without a confirm may have missed a queue: see Connection.TakeUnrefreshed
	resolvedUpTo uint64 // an MQTT client repeats no publish up to this sequence number, so queues may forget those
}

func (p *producers) setResolvedUpTo(sequence uint64) { p.resolvedUpTo = sequence }

func (p *producers) noteUnrefreshed() { p.unrefreshed = true }

func (p *producers) takeUnrefreshed() bool {
	unrefreshed := p.unrefreshed
	p.unrefreshed = false
	return unrefreshed
}

// appendProducer appends an op with the producer's name and sequence number for the next publish to
// target t. It appends nothing unless the producer is idempotent.
func (p *producers) appendProducer(ops []byte, o *queueargs.PublishOptions, r *routing.Route, t *routing.Target) []byte {
	if o.Sequence == 0 {
		return ops
	}
	// An op before the name may say how the group recognizes a retry: for MQTT by each queue's own record, and for a
	// link also by the message's checksum.
	if p.isTracked(o) {
		ops = queue.AppendTracked(ops, topology.StableHash(o.Producer), p.resolvedUpTo)
	} else if o.Checksum != 0 {
		ops = queue.AppendChecked(ops, o.Checksum)
	}
	vhost, user := p.client.vhost, p.userOf(o)
	if !p.needsArrivalName(o, r, t) {
		return o.AppendProducerSequence(ops, vhost, user)
	}
	var name [queueargs.MaxProducer]byte
	return queue.AppendProducerSequence(ops, vhost, user, appendArrivalName(name[:0], o.Producer, t.Arrival), o.Sequence)
}

// userOf returns the user to which a producer's name belongs: each user has its own names. A link that moves messages
// publishes as the fixed user MoveUser, so that no queue drops those messages because of their deduplication keys.
// So does a client that reloads messages.
func (p *producers) userOf(o *queueargs.PublishOptions) string {
	movesMessages := queueargs.IsLinkProducer(o.Producer) && bytes.HasSuffix(o.Producer, []byte(entry.MovedProducerSuffix))
	if o.IsReload || (movesMessages && p.client.isLocalLink) {
		return queue.MoveUser
	}
	return p.client.user
}

// needsArrivalName reports whether the producer's name gets a suffix (appendArrivalName). A group keeps one record of
// sequence numbers per name, shared by all its queues, and drops a publish whose number it knows. So a retry under
// another name counts as new. That is useful if one of several queues may have missed the first attempt.
//
// The suffix is used at every format level, so that a producer's name doesn't change when the level rises.
func (p *producers) needsArrivalName(o *queueargs.PublishOptions, r *routing.Route, t *routing.Target) bool {
	if r.Movable <= 1 { // The route has at most one queue on disk.
		return false
	}
	// A relocation has brought one of the queues to this group, and that queue may lack a publish that the group
	// knows: see Target.Arrival. Under the new name, the other queues may get the retry twice. (A name for each set of
	// queues would also work, but a topic exchange could then need a new producer for each message.)
	if t.Arrival != 0 {
		return true
	}
	// A link's retry may come days later, when only one of the queues is still bound. That queue may have missed the
	// first attempt, and gets the retry because that has no suffix. For an MQTT client, each queue recognizes the
	// retries under any name: see isTracked.
	//
	// An ordinary client keeps the name that it has in a publish to one queue. So its retry is recognized even if a new
	// binding has added a second queue, or if the broker was upgraded.
	return p.isNamedByBroker(o.Producer)
}

// isNamedByBroker reports whether a link or the MQTT server has chosen a producer's name.
func (p *producers) isNamedByBroker(producer []byte) bool {
	return queueargs.IsLinkProducer(producer) || p.client.clientID != ""
}

// isTracked reports whether a publish is an MQTT client's with a sequence number. Each queue records such a number
// itself: see queue.AppendTracked.
func (p *producers) isTracked(o *queueargs.PublishOptions) bool {
	return o.Sequence > 0 && p.client.clientID != ""
}

// appendArrivalName appends a producer's name with a suffix: the number that identifies the latest arrival
// (topology.Queue.Arrival). A zero byte before the suffix keeps the result distinct from the names that clients
// choose. A name that is too long to take the suffix is replaced by its hash.
func appendArrivalName(dst, producer []byte, arrival uint64) []byte {
	const maxSuffix = 1 + 16 // the zero byte, and the hexadecimal digits of a uint64
	if len(producer) > queueargs.MaxProducer-maxSuffix {
		sum := sha256.Sum256(producer)
		producer = sum[:]
	}
	return strconv.AppendUint(append(append(dst, producer...), 0), arrival, 16)
}

// MayRecordForEachQueue reports whether each of the route's queues can remember the publish's sequence number itself.
// It also adds those queues to their buffers' recordedQueues.
//
// routing.Verifier asks this before a publish is submitted with a route that may be outdated. If that route lacks a
// new queue, the publish fails, and the client retries it. But a group usually remembers a sequence number once for all
// its queues, so it would drop the retry as a duplicate, also for the new queue. The op queue.ForEachQueue makes each
// queue remember the number instead. The result is false in two cases, and the publish then waits for a verified route:
//
//   - The publish has a link's checksum, or is an MQTT client's. Those have other records.
//   - One of its groups would need such a record for too many queues: see recordedQueues.
func (p *producers) MayRecordForEachQueue(o *queueargs.PublishOptions, r *routing.Route) bool {
	if p.isTracked(o) || o.Checksum != 0 {
		return false
	}
	for i := range r.Targets {
		if t := &r.Targets[i]; !bufferOf(t).recorded.admit(t.Queues) {
			return false
		}
	}
	return true
}

// recordedQueues lists the queues of one group that remember the sequence numbers of a connection's producers
// themselves. Each such record costs the group memory and time, so the list has room for only queue.MaxQueueWindows
// (16) queues. Once it is full, publishes to those 16 are still admitted. A publish to a 17th queue is not, until the
// list starts over.
type recordedQueues struct {
	queues    []entry.QueueID
	publishes int // the calls of admit since the list was emptied
}

// admit adds a publish's queues to the list, and reports whether all of them fit. The list starts over after
// queue.ProducerWindow publishes, because the group remembers only that many sequence numbers.
func (r *recordedQueues) admit(queues []entry.QueueID) bool {
	r.publishes++
	if r.publishes > queue.ProducerWindow {
		*r = recordedQueues{}
	}
	for _, q := range queues {
		if slices.Contains(r.queues, q) {
			continue
		}
		if len(r.queues) == queue.MaxQueueWindows {
			return false
		}
		r.queues = append(r.queues, q)
	}
	return true
}
