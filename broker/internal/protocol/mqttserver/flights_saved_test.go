package mqttserver

import (
	"net"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// reconnect returns the session's next connection, which knows only what the given one saves.
func reconnect(t *testing.T, old *connection) *connection {
	socket, _ := net.Pipe()
	t.Cleanup(func() { socket.Close() })
	c := withFlights()
	c.Socket.Conn = socket
	c.maxSize = 1 << 10
	c.parseFlights(old.appendFlights(nil))
	return c
}

// Any number of connections may end before the queue has stored the message's ack.
func TestAReceivedMessageOfQoS2IsNotSentAgainAfterReconnects(t *testing.T) {
	m := &message{topic: []byte("a"), hasValidTopic: true, uid: 3, qos: 2}
	for name, answers := range map[string][]mqtt.Kind{
		"PUBREC":  {mqtt.KindPubRec},
		"PUBCOMP": {mqtt.KindPubRec, mqtt.KindPubComp},
	} {
		c := withFlights(&flight{id: 1, uid: m.uid, step: awaitsRec})
		for _, answer := range answers {
			c = reconnect(t, c)
			c.sender.acknowledge(answer, 1, mqtt.Success)
		}
		for range 2 { // The ack of the first copy is lost too.
			c = reconnect(t, c)
			again := outgoing{message: m, qos: 2, dup: true, from: source{ch: &channel{qos: 2, ids: ownIDs}, tag: 7}}
			c.sender.admit(&again)
			if again.message != nil {
				t.Fatalf("after %s, the client gets the message a second time, want it only once", name)
			}
			if got := c.sender.takeSettlements().settlements; len(got) != 1 || got[0] != (settlement{again.from, messaging.Acked, withheldCopy}) {
				t.Errorf("after %s, the queue gets %+v, want an ack of the copy", name, got)
			}
		}
	}
}

// A copy may be on its way although the ack is stored: after a pause, or from the new group of a queue that has moved.
func TestAnOrphanedMessageOfQoS2IsNotSentAgainAfterPubComp(t *testing.T) {
	m := &message{topic: []byte("a"), hasValidTopic: true, uid: 3, qos: 2}
	c := reconnect(t, withFlights())
	first := outgoing{message: m, qos: 2, from: source{ch: &channel{qos: 2, ids: ownIDs}, tag: 7}}
	again := first
	c.sender.admit(&first)
	f := c.sender.mu.list[0]
	f.isWritten = true
	c.sender.acknowledge(mqtt.KindPubRec, f.id, mqtt.Success)
	f.sources = nil // The ack is stored.
	c.sender.orphan(f)
	c.sender.acknowledge(mqtt.KindPubComp, f.id, mqtt.Success)
	c.sender.admit(&again)
	if again.message != nil {
		t.Error("the client gets the copy after PUBCOMP, want the message only once")
	}
}
