package mqttserver

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
)

// A client may acknowledge a message on a later connection than the one that brought it. So a queued message's
// packet id follows from its place in its queue. Every broker then repeats the message with the same id, as
// MQTT-4.4.0-1 demands, and saves nothing for that. Each source has its own range of ids:
//
//	1 to 8,191         spare ids: for a message without a queue, and for one whose id is in use
//	8,192 to 36,860    the session's own queue
//	36,861 to 65,529   shared queues
//
// Brokers of consecutive releases must agree on these numbers. The spare ids come first, because release 0.4.0
// counts each connection's ids from 1.
const (
	// spareIDs exceeds the number of a session's flights: see maxOrphans.
	spareIDs = 8191
	// queuedIDs is a prime, so that the high bits of a message's id count too. They hold its priority.
	queuedIDs                 = 28669
	firstOwnID, firstSharedID = spareIDs + 1, spareIDs + 1 + queuedIDs
)

// packetIDOf returns the packet id of a queued message. Each queue begins at a random place, so that a new queue
// of the same name doesn't repeat the ids of the former one.
func packetIDOf(d *messaging.Delivery, isShared bool) uint16 {
	place := uint16((uint64(d.Queue)%queuedIDs + uint64(d.Message)%queuedIDs) % queuedIDs)
	if isShared {
		return firstSharedID + place
	}
	return firstOwnID + place
}

// freeID returns the wanted id, or a spare one if that is 0 or in use. Each connection begins at a random
// spare id, so a late acknowledgement hardly ever fits one.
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
