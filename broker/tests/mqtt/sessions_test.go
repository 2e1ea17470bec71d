package mqtt

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestSessionsAcrossBrokers(t *testing.T) {
	c := startCluster(t)
	c.inEachVersion("each QoS", testEachQoS)
	c.inEachVersion("continued", testASessionContinuesAtAnotherBroker)
	c.inEachVersion("takeover", testATakeoverEndsTheFormerConnection)
	c.inEachVersion("clean start", testACleanStartEndsTheSession)
	c.run("options", testASessionKeepsItsOptions)
}

// A message has the lower of the two levels, in clean and in persistent sessions.
func testEachQoS(c *cluster, version uint64, id string) {
	publisher := c.at(1).dial(version).Connect("clean=1")
	for wanted := range 3 {
		topic := fmt.Sprint(id, "/", wanted)
		clean, lasts := c.at(2).dial(version).Connect("clean=1"), c.at(3).dial(version).Connect(persistent+id+fmt.Sprint(wanted))
		for _, s := range []*mqtttest.Client{clean, lasts} {
			s.Send(fmt.Sprintf("SUBSCRIBE id=7 filter=%s/+:%d", topic, wanted))
			s.Expect(fmt.Sprint("SUBACK id=7 results=0", wanted))
		}
		for sent := range 3 {
			message := fmt.Sprintf("topic=%s/x payload=%d", topic, sent)
			publisher.Publish(fmt.Sprint(message, " qos=", sent))
			for _, s := range []*mqtttest.Client{clean, lasts} {
				s.Receive(fmt.Sprint(message, " dup=0 retain=0 qos=", min(wanted, sent)))
			}
		}
	}
}

func testASessionContinuesAtAnotherBroker(c *cluster, version uint64, id string) {
	publisher := c.at(1).clean()
	s := c.at(2).dial(version).Connect(persistent+id, "present=0").Subscribe(id+":1", id+"/ended:1")
	s.Send("UNSUBSCRIBE id=1 filter=" + id + "/ended")
	s.Expect("UNSUBACK id=1")
	publisher.Publish("qos=1 payload=acked topic=" + id)
	s.Receive("payload=acked")
	publisher.Publish("qos=1 payload=unacked topic=" + id)
	s.Expect("PUBLISH payload=unacked dup=0")
	s.Disconnect()
	publisher.Publish("qos=1 payload=unwanted topic=" + id + "/ended")
	publisher.Publish("qos=1 payload=missed topic=" + id)

	s = c.at(3).dial(version).Connect(persistent+id, "present=1")
	s.Receive("payload=unacked dup=1 qos=1")
	c.at(1).expectOnly(s, id, "missed")
}

func testATakeoverEndsTheFormerConnection(c *cluster, version uint64, id string) {
	former := c.at(1).dial(version).Connect(persistent + id).Subscribe(id + ":1")
	c.at(3).clean().Publish("qos=1 payload=held topic=" + id)
	former.Expect("PUBLISH payload=held")
	s := c.at(2).dial(version).Connect(persistent+id, "present=1")
	former.ExpectClosed("0x8e")
	c.at(3).expectOnly(s, id, "held")
}

func testACleanStartEndsTheSession(c *cluster, version uint64, id string) {
	c.at(1).dial(version).Connect(persistent+id).Subscribe(id+":1", id+"/0:0").Disconnect()
	c.at(1).clean().Publish("qos=1 payload=old topic=" + id)
	c.at(1).awaitQueues(id, 2)
	c.at(2).dial(version).Connect("clean=1 client="+id, "present=0").Disconnect()
	c.at(1).awaitQueues(id, 0)
	c.at(1).expectOnly(c.at(3).dial(version).Connect(persistent+id, "present=0").Subscribe(id+":1"), id, "")
}

func testASessionKeepsItsOptions(_ *testing.T, c *cluster) {
	s := c.at(1).connect(persistent + "options")
	s.Send("SUBSCRIBE id=1 subscription=300 filter=options:0x0e") // QoS 2, No Local, and Retain as Published
	s.Expect("SUBACK results=02")
	s.Disconnect()
	s = c.at(2).connect(persistent+"options", "present=1")
	s.Publish("topic=options qos=1 payload=own")
	c.at(3).clean().Publish("topic=options qos=2 retain=1 payload=other")
	s.Receive("payload=other qos=2 retain=1 subscription=300")
}

func TestQoS2IsInterruptedAtEachStep(t *testing.T) {
	c := startCluster(t)
	for step := range 4 {
		c.inEachVersion(fmt.Sprint("from the client ", step), func(c *cluster, version uint64, id string) { interruptPublisher(c, version, id, step) })
		c.inEachVersion(fmt.Sprint("to the client ", step), func(c *cluster, version uint64, id string) { interruptSubscriber(c, version, id, step) })
	}
}

// interruptPublisher loses the connection after PUBLISH, after PUBLISH with a PUBREC that gets lost, after
// PUBREC, or after PUBREL.
func interruptPublisher(c *cluster, version uint64, id string, step int) {
	lasts, clean := c.at(3).connect(persistent+id+"-to").Subscribe(id+":2"), c.at(3).clean().Subscribe(id+":2")
	message, p := "PUBLISH id=1 qos=2 topic="+id, c.at(1).dial(version).Connect(persistent+id)
	p.Send(message + " payload=first")
	if step > 0 {
		p.Expect("PUBREC id=1")
	}
	if step > 2 {
		p.Send("PUBREL id=1")
	}
	p.Socket.Close()
	p = c.at(2).dial(version).Connect(persistent+id, "present=1")
	if step < 2 {
		p.Send(message + " payload=first dup=1")
		p.Expect("PUBREC id=1 reason=0x0")
	}
	p.Send("PUBREL id=1")
	p.Expect("PUBCOMP id=1")
	p.Socket.Close()
	p = c.at(1).dial(version).Connect(persistent+id, "present=1")
	p.Send(message + " payload=second") // The id is free again.
	p.Expect("PUBREC id=1")
	c.at(1).expectOnly(lasts, id, "first second")
	c.at(1).expectOnly(clean, id, "first second")
}

// interruptSubscriber loses the connection after PUBLISH, after PUBREC, after PUBREL, or after PUBCOMP.
func interruptSubscriber(c *cluster, version uint64, id string, step int) {
	s, publisher := c.at(1).dial(version).Connect(persistent+id).Subscribe(id+":2"), c.at(3).clean()
	publisher.Publish("qos=2 payload=earlier topic=" + id) // It takes the first packet id.
	s.Receive("payload=earlier")
	publisher.Publish("qos=2 payload=once topic=" + id)
	packet := " id=" + s.Expect("PUBLISH payload=once").Get("id")
	if step > 0 {
		s.Send("PUBREC" + packet)
	}
	if step > 1 {
		s.Expect("PUBREL" + packet)
	}
	if step > 2 {
		s.Send("PUBCOMP" + packet)
	}
	s.Socket.Close()
	s = c.at(2).dial(version).Connect(persistent+id, "present=1")
	if step < 3 {
		// The broker may not have read the PUBREC. Once it has sent PUBREL, it must never repeat the PUBLISH.
		p := s.Expect(map[int]string{0: "PUBLISH qos=2 dup=1", 2: "PUBREL"}[step] + packet)
		if p.Kind() == "PUBLISH" {
			s.Send("PUBREC" + packet)
			s.Expect("PUBREL" + packet)
		}
		s.Send("PUBCOMP" + packet)
	}
	c.at(3).expectOnly(s, id, "")
	c.at(3).awaitMessages(id, 0, 0)
}

// The leader gives the messages of a lost broker to the next consumer, which may be the same one.
func TestQoS2ComesOnceAfterItsBrokerWasPartitioned(t *testing.T) {
	c := startCluster(t, bt.KeepingClients)
	s, publisher := c.at(3).connect("receive-maximum=2 "+persistent+"c").Subscribe("t:2"), c.at(1).clean()
	publisher.Publish("topic=t qos=2 payload=1")
	publisher.Publish("topic=t qos=2 payload=2")
	held := []mqtttest.Packet{s.Expect("PUBLISH payload=1"), s.Expect("PUBLISH payload=2")}
	c.setWires(proxy.Broken)
	c.Leader(bt.FirstGroup, "b3")
	publisher.Publish("topic=t qos=1 payload=3")
	c.at(1).awaitMessages("c", 3, 0)
	operator := c.at(1).amqp() // A look at the messages keeps b3 from claiming them back.
	for range held {
		_, _, err := operator.Get(queueOf("c"), false)
		bt.Must(t, err)
	}
	c.setWires(proxy.Passes)
	c.at(1).awaitMessages("c", 0, 3)
	bt.Must(t, operator.Close())
	c.at(1).awaitMessages("c", 1, 2)
	s.Sync()
	s.Send("PUBREC id="+held[0].Get("id"), "PUBREC id="+held[1].Get("id"))
	c.at(1).expectOnly(s, "t", "3")
	c.at(1).awaitMessages("c", 0, 0)
}

func TestQoS2ComesOnceWhileItsQueueChangesItsGroup(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.Groups = 2 })
	for client, reconnects := range map[string]bool{"stays": false, "reconnects": true} {
		fields := "receive-maximum=1 " + persistent + client
		s, p := b.connect(fields).Subscribe(client+":2"), b.clean()
		p.Publish("qos=2 payload=held topic=" + client)
		p.Publish("qos=2 payload=waits topic=" + client)
		id := " id=" + s.Expect("PUBLISH payload=held").Get("id")
		b.relocate(queueOf(client))
		rest := "waits"
		if reconnects {
			s.Socket.Close()
			s = b.connect(fields, "present=1")
			// The held message comes from the former group, so the other one can overtake it.
			first := s.Expect("PUBLISH")
			if first.Get("payload") == "waits" {
				other := " id=" + first.Get("id")
				s.Send("PUBREC" + other)
				s.Expect("PUBREL" + other)
				s.Send("PUBCOMP" + other)
				first, rest = s.Expect("PUBLISH"), ""
			}
			if first.Get("payload") != "held" || first.Get("dup") != "1" || " id="+first.Get("id") != id {
				t.Fatalf("got %v, want the held message with DUP and%s", first, id)
			}
		}
		s.Send("PUBREC" + id)
		b.expectOnly(s, client, rest)
		b.awaitMessages(client, 0, 0)
	}
}

// relocate moves a queue to the other one of two groups.
func (b served) relocate(queue string) {
	b.t.Helper()
	to := 3 - bt.GroupOf(b.t, b.Broker, queue)
	b.request("POST", "cluster/move", fmt.Sprintf(`{"vhost":"/","queue":%q,"group":%d}`, queue, to))
	wait.For(b.t, "the queue to change its group", func() bool { return bt.GroupOf(b.t, b.Broker, queue) == to })
}

// The crash leaves all messages in doubt. There are more devices than the producers that a queue takes along.
func TestQoS2InDoubtComesOnceAfterItsQueuesHaveMoved(t *testing.T) {
	bt.Long(t)
	data, twoGroups := t.TempDir(), func(c *broker.Config) { c.Groups, c.Fsync = 2, "always" }
	b, devices := start(t, in(data), twoGroups), bt.Numbers(120)
	filters := map[string]string{"stays": "all:2", "moves": "all:2", "moves-too": "all:2", "alone": "one:2"}
	for client, filter := range filters {
		b.connect(persistent + client).Subscribe(filter).Disconnect()
	}
	publish := func(b served, dup string) {
		for _, id := range devices {
			p := b.connect(persistent + id)
			p.Send("PUBLISH qos=2 id=1 topic=all payload="+id+dup, "PUBLISH qos=2 id=2 topic=one payload="+id+dup)
			p.Expect("PUBREC id=1 reason=0x0")
			p.Expect("PUBREC id=2 reason=0x0")
		}
	}
	publish(b, "")

	b = startAnother(t, in(bt.CrashCopy(t, data)), twoGroups)
	for _, client := range []string{"moves", "moves-too", "alone"} {
		b.relocate(queueOf(client))
	}
	publish(b, " dup=1")
	for client, filter := range filters {
		b.expectOnly(b.connect(persistent+client, "present=1"), strings.TrimSuffix(filter, ":2"), strings.Join(devices, " "))
	}
}

// Later messages must not settle one that a full queue has refused, nor one whose PUBREL comes early.
func TestQoS2InDoubtIsNotSettledByLaterMessages(t *testing.T) {
	b := start(t)
	a := b.amqp()
	a.Declare("q", map[string]any{"x-max-length": 1, "x-overflow": "reject-publish"})
	a.Bind("q", "t.limited", "amq.topic")
	s, p := b.connect(persistent+"s").Subscribe("t/#:2"), b.connect(persistent+"p")
	p.Publish("topic=t/limited qos=2 payload=fits")
	p.Send("PUBLISH topic=t/limited qos=2 id=9 payload=refused")
	p.ExpectClosed("0x97")
	p = b.connect(persistent+"p", "present=1")
	p.Publish("topic=t qos=2 payload=1")
	p.Publish("topic=t qos=2 payload=2")
	a.ExpectQueue("q", "fits")
	p.Send("PUBLISH topic=t qos=2 id=7 payload=3", "PUBLISH topic=t/limited qos=2 id=9 payload=refused dup=1", "PUBREL id=7", "PUBREL id=9")
	for range 4 {
		p.Expect("reason=0x0")
	}
	b.expectOnly(s, "t", "fits 1 2 3 refused")
}

func TestQoS2SurvivesACrashInBothDirections(t *testing.T) {
	data := t.TempDir()
	b := start(t, in(data), func(c *broker.Config) { c.Fsync = "always" })
	s, p := b.connect(persistent+"s").Subscribe("t:2"), b.connect(persistent+"p")
	p.Publish("topic=t qos=2 payload=received")
	received := " id=" + s.Expect("PUBLISH payload=received").Get("id")
	s.Send("PUBREC" + received)
	s.Expect("PUBREL" + received)
	p.Send("PUBLISH topic=t qos=2 id=1 payload=sent")
	p.Expect("PUBREC id=1")
	sent := " id=" + s.Expect("PUBLISH payload=sent").Get("id")

	b = startAnother(t, in(bt.CrashCopy(t, data)))
	p = b.connect(persistent+"p", "present=1")
	p.Send("PUBLISH topic=t qos=2 id=1 payload=sent dup=1")
	p.Expect("PUBREC id=1")
	s = b.connect(persistent+"s", "present=1")
	for range 2 { // The two packets may come in any order.
		if got := s.Expect("!why"); got.Kind()+" id="+got.Get("id") != map[string]string{"": "PUBREL" + received, "sent": "PUBLISH" + sent}[got.Get("payload")] {
			t.Fatalf(bt.BrokenPromise+"got %v, want PUBREL%s and PUBLISH%s", got, received, sent)
		}
	}
	s.Send("PUBCOMP"+received, "PUBREC"+sent)
	s.Expect("PUBREL" + sent)
	s.Send("PUBCOMP" + sent)
	b.expectOnly(s, "t", "")
}

// Otherwise the session of a device that wakes for one message would grow with each connection.
func TestAFinishedExchangeEndsWithItsConnection(t *testing.T) {
	b := start(t)
	s := b.connect(persistent + "c").Subscribe("t:2")
	b.clean().Publish("topic=t qos=2")
	s.Receive("qos=2")
	s.Disconnect()
	b.connect(persistent+"c", "present=1").Sync()
}

// No queue holds a retained message, so it comes again as a new one. The client may hold the first until PUBREL.
func TestARetainedMessageOfQoS2IsReleasedAfterAReconnect(t *testing.T) {
	b := start(t)
	b.clean().Publish("topic=t qos=2 retain=1 payload=kept")
	s := b.connect(persistent + "c").Subscribe("t:2")
	id := s.Expect("PUBLISH retain=1 qos=2").Get("id")
	s.Socket.Close()
	s = b.connect(persistent+"c", "present=1")
	s.Expect("PUBLISH retain=1 qos=2 payload=kept")
	s.Expect("PUBREL id=" + id)
}

func TestARetainedMessageComesAgainUntilItIsAcknowledged(t *testing.T) {
	c := startCluster(t)
	c.at(1).clean().Publish("topic=t qos=1 retain=1 payload=kept")
	s := c.at(1).connect(persistent + "c").Subscribe("t:1")
	s.Expect("PUBLISH retain=1")
	s.Socket.Close()
	s = c.at(2).connect(persistent+"c", "present=1")
	s.Receive("retain=1 payload=kept")
	s.Disconnect()
	c.at(3).expectOnly(c.at(3).connect(persistent+"c", "present=1"), "t", "")
}

func TestASessionLastsAsLongAsItsClientAsks(t *testing.T) {
	b := start(t)
	b.connect("client=c session-expiry=31536000", "!session-expiry")
}

func TestEndingAnotherUsersSessionNeedsTheRightsToItsSubscriptions(t *testing.T) {
	b := start(t)
	b.restrict("ann", ownTopics)
	b.restrict("bob", ownTopics)
	ann := b.connect(persistent + "phone user=ann password=u").Subscribe("u/ann/#:1")
	for _, fields := range []string{"clean=1 client=phone", persistent + "phone"} {
		b.expectRefusal(5, fields+" user=bob password=u", "0x87")
	}
	b.expectOnly(ann, "u/ann/x", "")
	b.restrict("ann", "^$")
	b.connect("clean=1 client=phone user=ann password=u")
}

func TestExpirySparesAMessageThatIsHalfDelivered(t *testing.T) {
	b := start(t)
	s := b.connect("receive-maximum=1 " + persistent + "c").Subscribe("t:2")
	b.clean().Publish("topic=t qos=2 expiry=1 payload=begun")
	id := " id=" + s.Expect("PUBLISH payload=begun").Get("id")
	b.clean().Publish("topic=t qos=2 expiry=1 payload=waits")
	b.awaitMessages("c", 1, 1)
	b.awaitMessages("c", 0, 1)
	s.Send("PUBREC" + id)
	s.Expect("PUBREL reason=0x0" + id)
	s.Send("PUBCOMP" + id)
	b.expectOnly(s, "t", "")
}

func TestSessionsExpire(t *testing.T) {
	b := start(t, settings("max_session_expiry_interval_seconds=100"))
	b.connect(persistent+"stays", "session-expiry=100").Subscribe("t:1").Disconnect()
	b.connect("client=expires session-expiry=1", "!session-expiry").Subscribe("t:1", "u:0").Disconnect()
	s := b.connect(persistent + "shortened").Subscribe("t:1")
	s.Send("DISCONNECT reason=0 session-expiry=0")
	s.ExpectEnd()
	b.awaitQueues("mqtt-subscription", 1)
	for client, present := range map[string]string{"stays": "present=1", "expires": "present=0", "shortened": "present=0"} {
		b.connect(persistent+client, present)
	}
	s = b.clean()
	s.Send("DISCONNECT reason=0 session-expiry=1")
	s.ExpectClosed("0x82")
}

func TestSessionsAndRetainedMessagesExpireWhileTheBrokerIsDown(t *testing.T) {
	data := t.TempDir()
	b := start(t, in(data))
	b.clean().Publish("topic=t/short qos=1 retain=1 expiry=1 payload=1")
	b.clean().Publish("topic=t/long qos=1 retain=1 expiry=100 payload=2")
	b.connect(persistent + "stays").Subscribe("u:1")
	b.connect("client=expires session-expiry=1").Subscribe("u:1")
	bt.StopBroker(t, b.Broker)
	bt.Must(t, base.Sleep(t.Context(), 1100*time.Millisecond)) // The downtime is the subject of the test.
	b = startAnother(t, in(data))
	b.connect(persistent+"expires", "present=0")
	b.connect(persistent+"stays", "present=1")
	b.awaitQueues("expires", 0)
	s := b.clean().Subscribe("t/#:1")
	if p := s.Receive("topic=t/long"); p.Number("expiry") > 99 {
		t.Errorf("got %v, want an expiry below 100", p)
	}
	b.expectOnly(s, "t", "")
}

// RabbitMQ's queues arrive with a migration or with definitions, but without a session.
func TestASessionAdoptsItsQueues(t *testing.T) {
	b := start(t)
	a := b.amqp()
	a.Declare(queueOf("c"), nil)
	bt.Must(t, a.QueueBind(queueOf("c"), "a.*", "amq.topic", false, map[string]any{"x-binding-key": "a.*"}))
	b.clean().Publish("topic=a/b qos=1 payload=waiting")
	s := b.dial(4).Connect("client=c", "present=1")
	s.Receive("topic=a/b qos=1 payload=waiting")
	s.Send("UNSUBSCRIBE id=1 filter=a/+")
	s.Expect("UNSUBACK")
	if b.bindings() != 0 {
		t.Errorf("%d bindings remain, want none", b.bindings())
	}
}

func TestADeletedQueueEndsItsSession(t *testing.T) {
	b := start(t)
	s := b.connect(persistent + "c").Subscribe("t:1")
	b.request("DELETE", "queues/%2f/"+queueOf("c"), "")
	s.ExpectClosed("0x98")
	b.expectOnly(b.connect(persistent+"c", "present=0").Subscribe("t:1"), "t", "")
}

func TestASubscriptionChangesItsQoS(t *testing.T) {
	b := start(t)
	for _, s := range []*mqtttest.Client{b.clean(), b.connect(persistent + "c")} {
		for _, qos := range []string{"0", "2", "1", "0"} {
			s.Subscribe("t:" + qos)
			b.clean().Publish("topic=t qos=2")
			s.Receive("qos=" + qos)
			b.expectOnly(s, "t", "")
		}
	}
}
