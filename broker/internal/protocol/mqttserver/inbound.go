package mqttserver

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// maxInbound is the broker's Receive Maximum: how many messages of QoS 2 may await a client's PUBREL. A client
// before MQTT 5 can't learn that limit, so it gets the higher limit maxOldInbound. That one can't be raised, because
// a queue's group recognizes a repeated message only within the last maxOldInbound sequence numbers.
const maxInbound, maxOldInbound = 1024, 8192

// inbound holds the client's messages of QoS 2, from PUBLISH to PUBREL. A persistent session publishes them as an
// idempotent producer: each message has a sequence number, by which its queues drop a repeat. A message is in doubt
// until its queues have confirmed it.
type inbound struct {
	producer, last uint64            // the producer's random id, and its latest sequence number
	resolvedUpTo   uint64            // no message up to this number is in doubt, so the queues may forget those numbers
	sequences      map[uint16]uint64 // by packet id; 0 once the message is stored, and always in a clean session
}

// receive notes a new message of QoS 2. It returns its sequence number, or 0 if the session is not persistent.
func (in *inbound) receive(id uint16, version mqtt.Version, persistent bool) (sequence uint64, err error) {
	most := maxOldInbound
	if version == mqtt.V5 {
		most = maxInbound
	}
	if len(in.sequences) >= most {
		return 0, mqtt.Errorf(mqtt.TooManyInFlight, "more than %d messages of QoS 2 await their PUBREL", most)
	}
	if persistent { // In a clean session, last stays 0.
		in.last++
		if in.producer == 0 {
			in.producer = base.RandomID()
		}
	}
	base.Put(&in.sequences, id, in.last)
	return in.last, nil
}

// noteStored takes the sequence numbers of the messages that the queues have confirmed, and marks those messages as
// stored. If the client repeats such a message, the broker only answers it. Publishing it again could duplicate it,
// because the queues may have forgotten its number by then. noteStored also sets resolvedUpTo to the number
// before the first message that is still in doubt.
func (in *inbound) noteStored(stored []uint64) {
	slices.Sort(stored)
	in.resolvedUpTo = in.last
	for id, sequence := range in.sequences {
		if _, is := slices.BinarySearch(stored, sequence); is {
			in.sequences[id] = 0
		} else if sequence > 0 {
			in.resolvedUpTo = min(in.resolvedUpTo, sequence-1)
		}
	}
}

// forget frees a packet id, and reports whether a message had it.
func (in *inbound) forget(id uint16) (found bool) {
	_, found = in.sequences[id]
	delete(in.sequences, id)
	return found
}
