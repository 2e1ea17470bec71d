package mqtt

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
)

// startSmall starts a broker with 8 MiB for retained messages, as much for each kind of session, and 16 MiB for the
// sessions' queues. It has no memory alarm, because it shares its process.
func startSmall(t *testing.T, change ...func(*broker.Config)) served {
	t.Helper()
	b := startAnother(t, append(change, func(c *broker.Config) { c.MemoryLimit = 16 << 20 })...)
	b.put("broker/settings", `{"memory_limit":{"of_memory":1}}`)
	return b
}

// retainedTopics returns the topics of the retained messages that a filter matches.
func (b served) retainedTopics(filter string) map[string]bool {
	b.t.Helper()
	s := b.clean().Subscribe("mark:0", filter+":0")
	b.clean().Publish("topic=mark qos=1")
	topics := map[string]bool{}
	for p := s.Expect("PUBLISH"); p.Get("topic") != "mark"; p = s.Expect("PUBLISH") {
		topics[p.Get("topic")] = true
	}
	return topics
}

func TestRetainedMessagesThatArriveTogetherKeepTheLimit(t *testing.T) {
	t.Parallel()
	b := startSmall(t)
	var clients []*mqtttest.Client
	for i := range 80 {
		clients = append(clients, b.connect(fmt.Sprint(persistent, i)))
	}
	var lastBytes [][]byte // The broker gets the ends of all packets at once.
	for i, c := range clients {
		packet := mqtttest.Parse(fmt.Sprintf("PUBLISH id=1 qos=%d retain=1 topic=r/%d payload=%s", 1+i%2, i, strings.Repeat("x", 256<<10))).Encode(5)
		_, err := c.Socket.Write(packet[:len(packet)-1])
		bt.Must(t, err)
		lastBytes = append(lastBytes, packet[len(packet)-1:])
	}
	for i, c := range clients {
		_, err := c.Socket.Write(lastBytes[i])
		bt.Must(t, err)
	}
	var answers []mqtttest.Packet
	for _, c := range clients {
		answers = append(answers, c.Expect("!topic"))
	}
	retained := b.retainedTopics("r/#")
	if len(retained) != 31 {
		t.Errorf("%d messages of 256 KiB are retained, want the 31 that fit 8 MiB", len(retained))
	}
	for i, answer := range answers {
		if isRefused := answer.Matches("DISCONNECT reason=0x97"); isRefused == retained[fmt.Sprint("r/", i)] {
			t.Errorf("BROKEN PROMISE: client %d got %v, and its message is retained: %t", i, answer, isRefused)
		}
	}
	got := bt.Decode[apitypes.Restored](t, bt.RestoreTo(t, startSmall(t).Broker, "", bt.BackupOf(t, b.Broker, ""), 200))
	if got.Retained != len(retained) {
		t.Errorf("an equal broker has restored %d messages, want %d", got.Retained, len(retained))
	}
}

// The broker's own check counts both deletions of one topic, so only the cluster refuses the message.
func TestARefusedMessageOfQoS2IsRetainedWhenItIsRepeated(t *testing.T) {
	t.Parallel()
	b := startSmall(t)
	filler, s, p := b.clean(), b.clean().Subscribe("t/#:1"), b.connect(persistent+"p")
	filler.Publish("qos=1 retain=1 topic=small payload=" + strings.Repeat("x", 1000))
	for _, topic := range []string{"a", "b"} { // That leaves about 100 bytes.
		filler.Publish("qos=1 retain=1 topic=" + topic + " payload=" + strings.Repeat("x", 4<<20-750))
	}
	refused := "PUBLISH qos=2 id=2 retain=1 topic=t/refused payload=" + strings.Repeat("y", 1500)
	p.Send("PUBLISH retain=1 topic=small", "PUBLISH retain=1 topic=small", "PUBLISH qos=2 id=1 topic=t/before payload=before", refused,
		"PUBLISH qos=2 id=3 retain=1 topic=t/after payload=after")
	for answer := p.Expect("!topic"); !answer.Matches("DISCONNECT reason=0x97"); answer = p.Expect("!topic") {
		if !answer.Matches("PUBREC id=1") {
			t.Fatalf("BROKEN PROMISE: got %v, want no answer after the first message", answer)
		}
	}
	s.Receive("payload=before")

	filler.Publish("qos=1 retain=1 topic=a")
	p = b.connect(persistent+"p", "present=1")
	for _, packet := range []string{"PUBLISH qos=2 id=1 topic=t/before payload=before", refused, "PUBLISH qos=2 id=3 retain=1 topic=t/after payload=after"} {
		p.Send(packet + " dup=1")
		p.Expect("PUBREC reason=0x0")
	}
	s.Receive("topic=t/refused")
	s.Receive("topic=t/after")
	if got := b.retainedTopics("t/#"); !got["t/refused"] || !got["t/after"] {
		t.Errorf("BROKEN PROMISE: the retained topics are %v, want both that were acknowledged", got)
	}
}

func largeWill(size int) string {
	return " will-topic=will will-delay=3600 will-payload=" + strings.Repeat("x", size)
}

// fillPersistentSessions leaves unused sessions, until not even the smallest one fits. It returns their number.
func (b served) fillPersistentSessions() (n int) {
	b.t.Helper()
	fits := func(will string) bool {
		c := b.dial(5)
		defer c.Socket.Close()
		c.Send(fmt.Sprint("CONNECT ", persistent, "u", n, will))
		return c.Expect("CONNACK").Matches("reason=0x0")
	}
	for _, will := range []string{largeWill(60_000), largeWill(4000), ""} {
		for fits(will) {
			n++
		}
	}
	return n
}

func TestUnusedSessionsLockOutOnlyNewPersistentOnes(t *testing.T) {
	t.Parallel()
	b := startSmall(t)
	b.connect(persistent + "known").Subscribe("t:2").Disconnect()
	b.fillPersistentSessions()
	b.expectRefusal(5, persistent+"a-new-one", "0x97")
	b.expectRefusal(4, "client=a-new-one", "0x3")

	clean := b.connect("clean=1"+largeWill(1000)).Subscribe("t:1", "$share/g/jobs:1")
	b.dial(4).Connect("clean=1 client=old").Publish("topic=t qos=2 payload=1")
	clean.Receive("payload=1")

	known := b.connect(persistent+"known"+largeWill(1000), "present=1")
	known.Receive("payload=1 qos=2")
	known.Publish("topic=other qos=2")
	known.Send("SUBSCRIBE id=1 filter=t:2 filter=new:1")
	known.Expect("SUBACK results=0297")
}

func TestSessionsThatGrowByTakeoversKeepTheLimit(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	b := startSmall(t)
	const sessions = 200
	for i := range sessions {
		b.connect(fmt.Sprint(persistent, i)).Disconnect()
	}
	accepted := 0
	for i := range sessions {
		c := b.dial(5)
		c.Send(fmt.Sprint("CONNECT ", persistent, i, largeWill(60_000)))
		if c.Expect("CONNACK").Matches("reason=0x0") {
			accepted++
		}
	}
	if accepted != 173 {
		t.Errorf("%d wills of 60,000 bytes were accepted, want the 173 that fit 8 MiB and the reserve", accepted)
	}
	b.connect(fmt.Sprint(persistent, sessions-1), "present=1")
}

// sessionBindings returns definitions with bindings of a session's queue. Each counts as 1 KiB.
func sessionBindings(client string, from, to int) string {
	var list []string
	for i := from; i < to; i++ {
		const binding = `{"vhost":"/","source":"amq.topic","destination":%q,"destination_type":"queue","routing_key":"%0255d"}`
		list = append(list, fmt.Sprintf(binding, queueOf(client), i))
	}
	return `{"bindings":[` + strings.Join(list, ",") + `]}`
}

func TestTheQueuesOfSessionsLockOutNoOtherQueue(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	b := startSmall(t)
	b.connect(persistent + "unused").Subscribe("t:1").Disconnect()
	b.request("POST", "definitions", sessionBindings("unused", 0, 16_397))
	bt.Request(t, b.Broker, bt.Guest, "POST", "definitions", sessionBindings("unused", 20_000, 20_001), 400, 409)
	bt.Request(t, b.Broker, bt.Guest, "POST", "bindings/%2f/e/amq.topic/q/"+queueOf("unused"), `{"routing_key":"more"}`, 400)
	bt.Request(t, b.Broker, bt.Guest, "PUT", "queues/%2f/"+queueOf("more"), `{"durable":true}`, 400)

	c := b.connect(persistent + "new")
	c.Send("SUBSCRIBE id=1 filter=t:1 filter=$share/g/t:1")
	c.Expect("SUBACK results=9797")
	a := b.amqp()
	for _, name := range []string{"q1", "q2", "q3"} {
		a.Declare(name, nil)
		a.Bind(name, "t", "amq.topic")
	}
	clean := b.clean().Subscribe("t:1", "$share/g/jobs:1")
	c.Publish("topic=t qos=1 payload=1")
	clean.Receive("payload=1")
	a.ExpectQueue("q3", "1")

	to := startSmall(t) // The shared queue has taken the sessions' queues above their limit.
	bt.RestoreTo(t, to.Broker, "", bt.BackupOf(t, b.Broker, ""), 200)
	to.connect(persistent+"unused", "present=1").Receive("payload=1")
}

func TestStateAboveALoweredLimitStaysAndFitsAnEqualBroker(t *testing.T) {
	bt.Long(t)
	data, large := t.TempDir(), " qos=1 retain=1 payload="+strings.Repeat("x", 3<<20)
	b := start(t, in(data), func(c *broker.Config) { c.Fsync = "always" })
	for _, topic := range []string{"r/a", "r/b", "r/c", "r/d"} {
		b.clean().Publish("topic=" + topic + large)
	}
	b = startSmall(t, in(bt.CrashCopy(t, data)))
	p := b.clean()
	p.Publish("topic=r/a" + large[:len(large)-10])
	p.Publish("topic=r/d qos=1 retain=1 payload=smaller")
	p.Send("PUBLISH topic=r/e qos=1 id=1 retain=1 payload=new")
	p.ExpectClosed("0x97")

	to := startSmall(t)
	got := bt.Decode[apitypes.Restored](t, bt.RestoreTo(t, to.Broker, "", bt.BackupOf(t, b.Broker, ""), 200))
	if got.Retained != 4 {
		t.Errorf("an equal broker has restored %d messages, want all 4", got.Retained)
	}
}

func TestRetainedMessagesHaveTheirOwnSetting(t *testing.T) {
	t.Parallel()
	b, large := startSmall(t, settings("max_retained_bytes=10000000")), " qos=1 retain=1 payload="+strings.Repeat("x", 3<<20)
	p := b.clean()
	for _, topic := range []string{"a", "b", "c"} { // That is above the default of 8 MiB.
		p.Publish("topic=" + topic + large)
	}
	p.Send("PUBLISH id=1 topic=d" + large)
	if why := p.Expect("DISCONNECT reason=0x97").Get("why"); !strings.Contains(why, "10000000 bytes") {
		t.Errorf("the reason is %q, want the limit of the setting", why)
	}
	if answer := bt.RestoreTo(t, startSmall(t).Broker, "", bt.BackupOf(t, b.Broker, ""), 409); !strings.Contains(answer, "mqtt.max_retained_bytes") {
		t.Errorf("a broker with the default has answered %s, want a refusal that names the setting", answer)
	}
}
