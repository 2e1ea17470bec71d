package mqtt

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
)

const sharedJobs = "$share/g/jobs"

// sharedQueue returns the name that release 0.4.0 gave the queue of a shared subscription of the group g.
func sharedQueue(filter string) string {
	sum := sha256.Sum256([]byte(filter))
	return fmt.Sprintf("mqtt-subscription-g-%x-shared", sum[:8])
}

// outlast returns once queues with an x-expires of the given time have expired, if they are unused now.
func (b served) outlast(milliseconds int32) {
	b.t.Helper()
	b.amqp().Declare("witness", bt.ExpiresAfter(2*milliseconds))
	b.awaitQueues("witness", 0)
}

// The queue has a short x-expires, as after a migration, or from a time with a lower limit on the expiry.
func TestAQueueLastsAsLongAsItsSession(t *testing.T) {
	const expires = 300
	for name, test := range map[string]struct{ filter, queue string }{"own": {"jobs", queueOf("c")}, "shared": {sharedJobs, sharedQueue(sharedJobs)}} {
		t.Run(name, func(t *testing.T) {
			b := start(t)
			b.connect(persistent + "c").Subscribe(test.filter + ":1").Disconnect()
			b.request("DELETE", "queues/%2f/"+test.queue, "")
			a := b.amqp()
			a.Declare(test.queue, bt.ExpiresAfter(expires))
			a.Bind(test.queue, "jobs", "amq.topic")
			b.clean().Publish("qos=1 topic=jobs payload=kept")
			b.outlast(expires)
			s := b.connect(persistent+"c", "present=1")
			b.expectOnly(s, "jobs", "kept")
			s.Send("DISCONNECT reason=0 session-expiry=0")
			b.awaitQueues("mqtt-subscription", 0)
		})
	}
}

func TestAQueueExpiresWithoutASessionOrByAPolicy(t *testing.T) {
	b := start(t)
	b.amqp().Declare(queueOf("nobody"), bt.ExpiresAfter(100))
	b.connect(persistent + "c").Subscribe("t:1").Disconnect()
	b.put("policies/%2f/short", `{"pattern":"^mqtt-subscription-c","definition":{"expires":100}}`)
	b.awaitQueues("mqtt-subscription", 0)
	b.connect(persistent+"c", "present=0")
}

func TestEndingASessionNeedsTheRightsOnItsSharedQueues(t *testing.T) {
	b := start(t)
	const ownQueues = "qos[01]$"
	bt.AddUser(t, b.Broker, ownQueues, ownQueues, ownQueues+"|^amq.topic$")
	b.connect(persistent + "c").Subscribe(sharedJobs + ":1").Disconnect()
	b.clean().Publish("qos=1 topic=jobs payload=1")
	for _, fields := range []string{"clean=1", "clean=0", "session-expiry=1"} {
		b.expectRefusal(5, asUser+"client=c "+fields, "0x87")
	}
	s := b.connect(persistent+"c", "present=1")
	b.expectOnly(s, "jobs", "1")
	s.Disconnect()

	b.put("permissions/%2f/u", `{"configure":"-shared$","write":"","read":"-shared$|^amq.topic$"}`)
	b.connect(asUser+"clean=1 client=c", "present=0")
	b.awaitQueues("-shared", 0)
}

func TestACleanStartGivesTheNewSessionItsExpiry(t *testing.T) {
	b := start(t)
	b.connect(persistent + "c").Subscribe("old:1").Disconnect()
	b.connect("clean=1 "+persistent+"c", "present=0").Subscribe("new:1")
	p := b.clean()
	p.Publish("qos=1 topic=old payload=old")
	p.Publish("qos=1 topic=new payload=new")
	b.expectOnly(b.connect(persistent+"c", "present=1"), "new", "new") // This takes the session from its connection.
}

// sendFields sends a packet whose fields may have line breaks.
func sendFields(t *testing.T, c *mqtttest.Client, fields ...string) {
	t.Helper()
	_, err := c.Socket.Write(mqtttest.Packet(fields).Encode(c.Version))
	bt.Must(t, err)
}

func TestIdsThatDifferByLineBreaksShareNoQueue(t *testing.T) {
	b := start(t)
	connect := func(client, clean, present string) *mqtttest.Client {
		c := b.dial(5)
		sendFields(t, c, "CONNECT", "session-expiry=3600", "client="+client, "clean="+clean)
		c.Expect("CONNACK reason=0x0 present=" + present)
		return c
	}
	long := strings.Repeat("x", 230)
	clients := []string{"meter", "meter\n", "me\rter", "\n", long + "a\n", long + "b\n"}
	for i, client := range clients {
		connect(client, "0", "0").Subscribe(fmt.Sprintf("t%d:1", i)).Disconnect()
		b.clean().Publish(fmt.Sprintf("qos=1 topic=t%d payload=%d", i, i))
	}
	for i, client := range clients {
		b.expectOnly(connect(client, "0", "1"), fmt.Sprint("t", i), fmt.Sprint(i))
		connect(client, "1", "0")
		b.awaitQueues("mqtt-subscription", len(clients)-i-1)
	}
}

func TestAGroupWithALineBreakHasItsOwnQueueUntilItsEnd(t *testing.T) {
	b := start(t)
	b.connect(persistent + "plain").Subscribe(sharedJobs + ":1").Disconnect()
	s := b.clean()
	sendFields(t, s, "SUBSCRIBE", "id=1", "filter=$share/g\n/jobs:1")
	s.Expect("SUBACK results=01")
	b.awaitQueues("-shared", 2)
	s.Disconnect()
	b.awaitQueues("-shared", 1)
}

// Regression: the session kept the subscription, and its missing queue counted as deleted.
func TestAFailedSubscribeLeavesTheSessionAsItWas(t *testing.T) {
	for _, filter := range []string{"jobs:0", "$share/workers/tasks:1"} { // Each needs a second queue.
		t.Run(filter, func(t *testing.T) {
			b := start(t)
			s := b.connect(persistent + "c").Subscribe("jobs:1")
			b.put("vhost-limits/%2f/max-queues", `{"value":1}`)
			s.Send("SUBSCRIBE id=2 filter=" + filter)
			s.ExpectClosed("0x97")
			b.clean().Publish("qos=1 topic=jobs payload=kept")
			b.expectOnly(b.connect(persistent+"c", "present=1"), "jobs", "kept")
		})
	}
}
