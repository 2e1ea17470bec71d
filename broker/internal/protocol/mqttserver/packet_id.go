package mqttserver

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
)

// A client may acknowledge a message on a later connection than the one that brought it. So a queued message's
// packet id follows from its place in its queue. Every broker then repeats the message with the same id, as
// MQTT-4.4.0-1 demands, and saves nothing for that. Each queue has its own range of ids, because a late
// acknowledgement would otherwise settle a message of another queue:
//
//	1 to 8,191         spare ids: for a message without a queue, and for one whose id is in use
//	8,192 to 36,860    the session's own queue
//	36,861 to 65,529   the session's shared queues, in equal parts
//
// Brokers of consecutive releases must agree on these numbers.
const (
	// spareIDs exceeds the number of flights (unacknowledged messages) that a session can have, so freeID always finds an id.
	spareIDs  = 8191
	queuedIDs = 28669 // the number of ids for the own queue, and also for all shared queues together
	// maxSharedRanges keeps each range larger than the number of flights that a client may have at once. With more
	// shared queues, several use the same range. Smaller ranges would do more harm, because each queue would repeat
	// its ids too soon.
	maxSharedRanges = 16
)

// idRange holds the packet ids of one queue. A packet id is first + place%size. The high bits of a place hold the
// message's priority. The size is odd, so that two places which differ only in their priorities get different ids.
type idRange struct{ first, size uint16 }

var ownIDs = idRange{first: spareIDs + 1, size: queuedIDs}

// sharedIDs returns the range of one of a session's shared queues. The rank is its position among them, from 0.
func sharedIDs(rank, queues int) idRange {
	parts := min(queues, maxSharedRanges)
	size := queuedIDs / parts
	if size%2 == 0 {
		size--
	}
	const firstShared = spareIDs + 1 + queuedIDs
	part := rank % parts
	first := firstShared + part*size
	return idRange{first: uint16(first), size: uint16(size)}
}

// placeOf returns a number that grows by 1 with each message of a queue. The first place depends on the queue's
// random id, so that a new queue of the same name doesn't repeat the packet ids of the former one.
func placeOf(d *messaging.Delivery) uint64 { return uint64(d.Queue)%queuedIDs + uint64(d.Message) }

// at returns the packet id of the message at a place.
func (r idRange) at(place uint64) uint16 { return r.first + uint16(place%uint64(r.size)) }

// divideSharedIDs gives the shared queues their ranges, in the order of their names. So each connection of a session
// finds the same ranges, until the client adds or ends a shared subscription. The reader calls it after such a change,
// and before the sender resumes.
func (c *connection) divideSharedIDs() {
	var shared []*channel
	for _, name := range slices.Sorted(maps.Keys(c.consumers)) {
		if ch := c.consumers[name]; ch.share.Load() != nil {
			shared = append(shared, ch)
		}
	}
	c.sender.mu.Lock()
	defer c.sender.mu.Unlock()
	for rank, ch := range shared {
		ch.ids = sharedIDs(rank, len(shared))
	}
}

// wantedID returns the packet id of a queued message, and 0 for any other. REQUIRES: the sender's mutex is held.
func (o *outgoing) wantedID() uint16 {
	if o.from.ch == nil {
		return 0
	}
	return o.from.ch.ids.at(o.place)
}

// freeID returns the wanted id, or a spare one if the wanted id is 0 or in use. Each connection begins at a random
// spare id. A late acknowledgement for an earlier connection's spare id is then unlikely to match a new flight.
func (f *flights) freeID(wanted uint16) uint16 {
	if wanted != 0 && f.find(wanted) == nil {
		return wanted
	}
	if f.lastSpare == 0 {
		f.lastSpare = uint16(base.RandomID() % spareIDs)
	}
	for {
		f.lastSpare = f.lastSpare%spareIDs + 1
		if f.find(f.lastSpare) == nil {
			return f.lastSpare
		}
	}
}
