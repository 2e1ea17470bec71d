package mqtt

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
)

// mqtt.js acknowledges a message when its handler ends, on whichever connection it has by then.
func TestALateAcknowledgementSettlesOnlyItsOwnMessage(t *testing.T) {
	c := startCluster(t)
	c.inEachVersion("own queue", func(c *cluster, version uint64, id string) { testLatePubAck(c, version, id, id) })
	c.inEachVersion("shared queue", func(c *cluster, version uint64, id string) { testLatePubAck(c, version, id, "$share/g/"+id) })
	c.inEachVersion("retained", testLatePubAckOfARetainedMessage)
	c.inEachVersion("QoS 2", testLatePubComp)
}

func testLatePubAck(c *cluster, version uint64, id, filter string) {
	s, p := c.at(1).dial(version).Connect(persistent+id).Subscribe(filter+":1"), c.at(1).clean()
	p.Publish("qos=1 payload=done topic=" + id)
	done := s.Receive("payload=done").Get("id")
	s.Disconnect()
	p.Publish("qos=1 payload=unprocessed topic=" + id)

	s = c.at(2).dial(version).Connect(persistent+id, "present=1")
	s.Expect("PUBLISH payload=unprocessed")
	s.Send("PUBACK id=" + done) // The client had got that message twice.
	s.Disconnect()
	c.at(1).expectOnly(c.at(3).dial(version).Connect(persistent+id, "present=1"), id, "unprocessed")
}

func testLatePubAckOfARetainedMessage(c *cluster, version uint64, id string) {
	p := c.at(1).clean()
	p.Publish("qos=1 retain=1 payload=kept topic=" + id)
	s := c.at(1).dial(version).Connect(persistent + id).Subscribe(id + ":1")
	slow := s.Expect("PUBLISH payload=kept").Get("id")
	s.Disconnect()
	p.Publish("qos=1 payload=unprocessed topic=" + id)

	s = c.at(2).dial(version).Connect(persistent+id, "present=1")
	s.Receive("retain=1 payload=kept")
	s.Expect("PUBLISH payload=unprocessed")
	s.Send("PUBACK id=" + slow)
	s.Disconnect()
	c.at(1).expectOnly(c.at(3).dial(version).Connect(persistent+id, "present=1"), id, "unprocessed")
}

// A client that has got PUBREL twice sends PUBCOMP twice, and each time forgets the message with that id.
func testLatePubComp(c *cluster, version uint64, id string) {
	s, p := c.at(1).dial(version).Connect(persistent+id).Subscribe(id+":2"), c.at(1).clean()
	p.Publish("qos=2 payload=done topic=" + id)
	done := s.Receive("payload=done").Get("id")
	s.Disconnect()
	p.Publish("qos=2 payload=next topic=" + id)

	s = c.at(2).dial(version).Connect(persistent+id, "present=1")
	next := s.Expect("PUBLISH payload=next").Get("id")
	if next == done {
		c.t.Fatalf("the next message has the packet id %s again, want another", done)
	}
	s.Send("PUBREC id="+next, "PUBCOMP id="+done)
	s.Expect("PUBREL id=" + next)
	s.Disconnect()
	c.at(3).dial(version).Connect(persistent+id, "present=1").Expect("PUBREL id=" + next)
}

// The test moves the second queue on to the place at which both queues would have the same packet id, if they
// drew their ids from one range.
func TestALateAcknowledgementSettlesNoMessageOfAnotherSharedSubscription(t *testing.T) {
	const sharedIDs = 28669
	b := start(t)
	s, p := b.connect(persistent+"c").Subscribe("$share/g/first:1", "$share/g/second:1"), b.clean()
	p.Publish("qos=1 topic=first payload=done")
	first := s.Receive("payload=done").Number("id")
	p.Publish("qos=1 topic=second payload=done")
	second := s.Receive("payload=done").Number("id")
	s.Disconnect()

	between := (first + 2*sharedIDs - second - 1) % sharedIDs
	if between > 0 {
		p.Send(slices.Repeat([]string{"PUBLISH topic=second"}, int(between-1))...)
		p.Publish("qos=1 topic=second")
	}
	b.request("DELETE", "queues/%2f/"+mqttstate.SharedQueue("$share/g/second")+"/contents", "")
	p.Publish("qos=1 topic=second payload=unprocessed")

	s = b.connect(persistent+"c", "present=1")
	unprocessed := s.Expect("PUBLISH payload=unprocessed").Get("id")
	s.Send(fmt.Sprint("PUBACK id=", first)) // The client had got that message twice.
	s.Disconnect()

	p.Publish("qos=1 topic=second payload=later")
	b.connect(persistent+"c", "present=1").Expect("PUBLISH payload=unprocessed id=" + unprocessed)
}

// leaveUnacknowledged gives the session "c" one message that it acknowledges, and three that it doesn't. It
// returns a function that expects those three again, with the same packet ids (MQTT-4.4.0-1).
func (b served) leaveUnacknowledged() (expectAgain func(served)) {
	b.t.Helper()
	s, p := b.connect(persistent+"c").Subscribe("t:1"), b.clean()
	p.Publish("topic=t qos=1 payload=done")
	s.Receive("payload=done")
	var sent []mqtttest.Packet
	for i := range 3 {
		p.Publish(fmt.Sprint("topic=t qos=1 payload=", i))
		sent = append(sent, s.Expect(fmt.Sprint("PUBLISH payload=", i)))
	}
	s.Disconnect()
	b.awaitMessages("c", 3, 0)
	return func(b served) {
		b.t.Helper()
		s := b.connect(persistent+"c", "present=1")
		for _, first := range sent {
			s.Expect("PUBLISH dup=1 payload=" + first.Get("payload") + " id=" + first.Get("id"))
		}
		s.Disconnect()
		b.awaitMessages("c", 3, 0)
	}
}

func TestAMessageKeepsItsPacketIDAfterAMoveAndACrash(t *testing.T) {
	data, twoGroups := t.TempDir(), func(c *broker.Config) { c.Groups, c.Fsync = 2, "always" }
	b := start(t, in(data), twoGroups)
	expectAgain := b.leaveUnacknowledged()
	expectAgain(startAnother(t, in(bt.CrashCopy(t, data)), twoGroups))
	b.relocate(queueOf("c"))
	expectAgain(b)
}

func TestAMessageKeepsItsPacketIDAtAnotherBrokerAndLeader(t *testing.T) {
	c := startCluster(t)
	expectAgain := c.at(1).leaveUnacknowledged()
	expectAgain(c.at(2))
	c.Stop(c.Leader(bt.FirstGroup))
	expectAgain(served{c.Brokers[c.Running()[0]], t})
}
