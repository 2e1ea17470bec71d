package mqttserver

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// The sender can neither settle a delivery nor save the session. It leaves both as "chores" to the reader. In each
// connection.commit, the reader takes the chores, settles, saves, and calls sender.finish.

// chores is the work that a sender leaves to the connection's reader, which owns the channels.
type chores struct {
	settlements []settlement
	mustSave    bool      // the reader must save the session's flights in the topology
	unsaved     []*flight // their PUBLISH waits for the save
	received    []*flight // their PUBREL waits for the save and for their settlements
}

type settlement struct {
	source
	to  messaging.Outcome
	why *traces.Step // tells traces why the broker settles by itself; nil if the client has answered
}

func (c *chores) settle() {
	for _, s := range c.settlements {
		s.settle()
	}
}

func (s settlement) settle() {
	s.ch.Await() // Wait for the channel's running work: the consumer timeout may be requeuing its messages.
	if s.why != nil {
		s.ch.TraceEnd(s.tag, s.why)
	}
	if s.ch.IsOpen() {
		// Ignore an error: after a pause of this broker, the message may be back in its queue.
		_ = s.ch.Settle(s.tag, false, s.to)
	}
}

// settleSoon asks the reader to settle a delivery without an answer from the client. The argument "why" gives the
// cause, for traces. The delivery is rejected if that cause has the reason WasRejected, and otherwise acked.
// Socket.Interrupt wakes the reader for its chores. REQUIRES: mu held.
func (s *sender) settleSoon(from source, why *traces.Step) {
	if from.ch == nil { // The message comes from none of the session's queues.
		return
	}
	to := messaging.Acked
	if why.Reason == traces.WasRejected {
		to = messaging.Rejected
	}
	c := &s.mu.chores
	c.settlements = append(c.settlements, settlement{from, to, why})
	if len(c.settlements) == 1 { // The reader takes all of them at once.
		s.conn.Socket.Interrupt()
	}
}

func (s *sender) takeChores() chores {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.mu.chores
	s.mu.chores = chores{}
	return taken
}

// takeSettlements is like takeChores, but leaves the chores that depend on a save for the next commit.
func (s *sender) takeSettlements() chores {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := chores{settlements: s.mu.chores.settlements}
	s.mu.chores.settlements = nil
	return taken
}

// finish does the chores that have waited until the session's flights were saved. It lets the new flights send their
// PUBLISH. For each flight that has got its PUBREC, it acks the message in its queue, and sends PUBREL. Only the
// reader calls it.
//
// PUBREL waits until the queue has stored the message's ack. After PUBREL the client forgets the message, and would
// take a redelivery for a new one.
func (s *sender) finish(ctx context.Context, c chores) error {
	if len(c.unsaved)+len(c.received) == 0 {
		return nil
	}
	acks := s.noteSaved(c)
	for _, ack := range acks {
		ack.settle()
	}
	if len(acks) > 0 && !s.conn.AwaitStored() {
		return mqtt.Errorf(mqtt.Unavailable, "a queue has not stored an acknowledgement of QoS 2")
	}
	// An ack may have had no effect. Its flight then becomes an orphan, so that the sender can drop the copy.
	for _, ack := range acks {
		if ack.ch.isOwnReliableQueue() && ack.ch.MayComeAgain(ack.tag, ack.handout) {
			s.orphan(ack.flight)
		}
	}
	for _, f := range c.received {
		if f.id != 0 { // An ended flight has the id 0. Only the reader changes the id, so this needs no lock.
			s.conn.sendAck(mqtt.KindPubRel, f.id, mqtt.Success)
		}
	}
	return nil
}

// flightAck acks a delivery whose flight has got its PUBREC.
type flightAck struct {
	settlement
	flight *flight
}

// noteSaved lets the newly saved flights send their PUBLISH. It takes the deliveries from the flights that have got
// their PUBREC, and returns their acks.
func (s *sender) noteSaved(c chores) (acks []flightAck) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range c.unsaved {
		f.isSaved = true
	}
	for _, f := range c.received {
		for _, from := range f.sources {
			acks = append(acks, flightAck{settlement{source: from, to: messaging.Acked}, f})
		}
		f.sources = nil
	}
	s.pump()
	return acks
}
