package mqtt

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// both returns a client with a clean session, and one with a persistent session.
func (b served) both(fields string) []*mqtttest.Client {
	b.t.Helper()
	return []*mqtttest.Client{b.connect("clean=1 " + fields), b.connect(persistent + "c " + fields)}
}

func TestFiltersMatchLiveAndRetainedMessagesAlike(t *testing.T) {
	b := start(t)
	topics := strings.Fields("$s/a / /a a a/ a//c a/b a/b/c") // in the order of retained messages
	for filter, want := range map[string]string{
		"#": "/ /a a a/ a//c a/b a/b/c", "+": "a", "+/+": "/ /a a/ a/b", "a/#": "a a/ a//c a/b a/b/c",
		"a/+/c": "a//c a/b/c", "/+": "/ /a", "$s/#": "$s/a", "+/a": "/a",
	} {
		subscribers, p := b.both("clean=1"), b.clean()
		for _, s := range subscribers {
			s.Subscribe(filter+":0x21", "end:1") // without retained messages
		}
		for _, topic := range topics {
			p.Publish("qos=1 retain=1 topic=" + topic + " payload=" + topic)
		}
		for _, s := range subscribers {
			b.expectOnly(s, "end", want)
			s.Disconnect()
		}
		b.expectOnly(b.clean().Subscribe(filter+":1", "end:1"), "end", want)
	}
	s := b.clean()
	s.Send("SUBSCRIBE id=1 filter=a/#/b filter=a+ filter= filter=$share/g filter=$share/+/a filter=" + strings.Repeat("x", 256) + " filter=fine:1")
	s.Expect("SUBACK results=8f8f8f8f8f8f01")
}

func TestOverlappingFiltersBringOneMessage(t *testing.T) {
	b := start(t)
	subscribers := b.both("")
	for _, s := range subscribers {
		s.Send("SUBSCRIBE id=1 subscription=1 filter=a/+:1", "SUBSCRIBE id=2 subscription=2 filter=a/#:2")
		s.Expect("SUBACK id=1")
		s.Expect("SUBACK id=2")
	}
	b.clean().Publish("topic=a/b qos=2")
	for _, s := range subscribers {
		s.Receive("qos=2 subscription=1 subscription=2")
	}
	for _, s := range subscribers {
		b.expectOnly(s, "a/b", "")
	}
}

func TestPropertiesAndAliases(t *testing.T) {
	const properties = " format=1 content-type=text response=r/1 correlation=c property=k:2 property=a:1 property=k:1"
	b := start(t, settings("topic_alias_maximum=2"))
	subscribers, p := b.both("alias-maximum=1"), b.connect("clean=1", "alias-maximum=2")
	for _, s := range subscribers {
		s.Subscribe("#:1")
	}
	p.Publish("qos=1 topic=v1.2/a alias=2" + properties)
	p.Publish("qos=1 alias=2")
	p.Publish("qos=1 topic=b")
	for _, s := range subscribers {
		if got := s.Receive("topic=v1.2/a alias=1" + properties); !slices.Equal(got.All("property"), []string{"k:2", "a:1", "k:1"}) {
			t.Errorf("got %v, want the user properties in their order", got)
		}
		s.Receive("topic= alias=1 !property")
		s.Receive("topic=b !alias")
	}
}

func TestARouteThatReadsHeadersCountsAsASubscriber(t *testing.T) {
	b := start(t)
	a, p := b.amqp(), b.connect(persistent+"p")
	a.Declare("q", nil)
	testsupport.Must(t, a.QueueBind("q", "", "amq.headers", false, amqp091.Table{"k": "v"}))
	testsupport.Must(t, a.ExchangeBind("amq.headers", "up.*", "amq.topic", false, nil))
	p.Send("PUBLISH topic=up/1 qos=1 id=1 property=k:v")
	p.Expect("PUBACK reason=0x0")
	bt.Next(t, a.Subscribe("q"))
}

func TestAMQPAndMQTTExchangeMessages(t *testing.T) {
	b := start(t)
	a, p := b.amqp(), b.connect(persistent+"p")
	p.Send("PUBLISH topic=up/1 qos=1 id=1")
	p.Expect("PUBACK reason=0x10")
	a.Declare("q", nil)
	a.Bind("q", "up.*", "amq.topic")
	p.Publish("topic=up/1 qos=2 payload=hello content-type=text correlation=c response=r/1 property=k:v expiry=60")
	d := bt.Next(t, a.Subscribe("q"))
	got := fmt.Sprintf("%s %s %d %s %s %s %v %v %v", d.RoutingKey, d.Body, d.DeliveryMode, d.ContentType, d.CorrelationId, d.Expiration, d.Headers["k"], d.Headers["x-reply-to-topic"], d.Headers["x-producer"])
	if want := "up.1 hello 2 text c 60000 v r.1 <nil>"; got != want {
		t.Errorf("AMQP got %q, want %q", got, want)
	}

	subscribers := b.both("")
	for _, s := range subscribers {
		s.Subscribe("down/#:2")
	}
	a.Send("amq.topic", "down.+", amqp091.Publishing{Body: []byte("no topic of MQTT")})
	a.Send("amq.topic", "down.1", amqp091.Publishing{DeliveryMode: 2, ContentType: "text", CorrelationId: "c", Headers: amqp091.Table{"k": "v", "x-reply-to-topic": "r.1"}})
	a.Send("amq.topic", "down.2", amqp091.Publishing{Headers: amqp091.Table{"x-mqtt": []byte("nonsense")}})
	a.Send("amq.topic", "down.3", amqp091.Publishing{Headers: d.Headers}) // The envelope has another topic.
	a.Send("amq.topic", "down.4", amqp091.Publishing{ReplyTo: "/exchanges/amq.topic/r.%31", Type: "amqp-1.0", ContentType: "text"})
	a.Send("amq.topic", "down.5", amqp091.Publishing{ReplyTo: "/exchanges/amq.direct/r.1"})
	for _, s := range subscribers {
		s.Receive("topic=down/1 qos=1 content-type=text correlation=c property=k:v response=r/1")
		s.Receive("topic=down/2 qos=0")
		s.Receive("topic=down/3 qos=0")
		s.Receive("topic=down/4 response=r/1 content-type=message/vnd.rabbitmq.amqp")
		s.Receive("topic=down/5 !response")
	}
}

func TestFurtherKeysOfAMQPReachAllSessions(t *testing.T) {
	b := start(t)
	a, subscribers := b.amqp(), b.both("")
	for _, s := range subscribers {
		s.Subscribe("copy:1")
	}
	a.Send("amq.topic", "cc", amqp091.Publishing{Headers: amqp091.Table{"CC": []any{"other", "copy"}, "trace": "one\ntwo"}})
	a.Send("amq.topic", "bcc", amqp091.Publishing{Headers: amqp091.Table{"BCC": []any{"copy"}}})
	for _, s := range subscribers {
		s.Receive("topic=cc !property")
		s.Receive("topic=bcc")
	}
}

// The later subscriber stands for a queue that has forgotten the message.
func TestAnAnsweredMessageOfQoS2IsNotPublishedAgain(t *testing.T) {
	b := start(t)
	p := b.connect(persistent + "p")
	p.Publish("topic=t qos=2")
	p.Send("PUBLISH topic=t qos=2 id=7 payload=once")
	p.Expect("PUBREC id=7")
	p.Publish("topic=t qos=2") // Any later exchange saves the session, and so does the connection's end.
	p.Socket.Close()
	s := b.connect(persistent + "s").Subscribe("t:2")
	p = b.connect(persistent+"p", "present=1")
	p.Send("PUBLISH topic=t qos=2 id=7 payload=once dup=1")
	p.Expect("PUBREC id=7")
	b.expectOnly(s, "t", "")
}

func TestAClientsLimitsHold(t *testing.T) {
	b := start(t)
	subscribers, p := b.both("receive-maximum=2 maximum-size=200"), b.clean()
	for _, s := range subscribers {
		s.Subscribe("t:1")
	}
	for _, payload := range []string{strings.Repeat("x", 192), strings.Repeat("x", 191), "2", "3"} {
		p.Publish("topic=t qos=1 payload=" + payload)
	}
	for _, s := range subscribers {
		first := s.Expect("PUBLISH payload=" + strings.Repeat("x", 191))
		s.Expect("PUBLISH payload=2")
		s.ExpectSilence()
		s.Send("PUBACK id=" + first.Get("id"))
		s.Expect("PUBLISH payload=3")
	}
}

func TestLargeMessagesPassTCPAndWebSocket(t *testing.T) {
	b := start(t)
	web := func() *mqtttest.Client { return mqtttest.Dial(t, b.Addr("web-mqtt").String(), 4).Upgrade("/ws") }
	subscribers := append(b.both(""), web().Connect("client=web"), b.dial(3).Connect("client=old clean=1"))
	for _, s := range subscribers {
		s.Subscribe("t:2")
	}
	message := "topic=t qos=2 payload=" + strings.Repeat("0123456789", 100_000)
	p := web()
	for _, one := range mqtttest.Parse("CONNECT clean=1").Encode(4) { // A packet may span messages.
		_, err := p.Socket.Write([]byte{one})
		bt.Must(t, err)
	}
	p.Expect("CONNACK reason=0x0")
	p.Publish(message)
	p.Disconnect()
	for _, s := range subscribers {
		s.Receive(message)
		s.Disconnect()
	}
}

func TestAnswersKeepTheOrderOfTheirMessages(t *testing.T) {
	b := start(t)
	s, p := b.connect(persistent+"s").Subscribe("t:2"), b.connect(persistent+"p")
	var packets, want []string
	for i := range 200 {
		packets = append(packets, fmt.Sprintf("PUBLISH id=%d payload=%[1]d qos=%d topic=%c", i+1, i%3, "tu"[i%2]))
	}
	p.Send(packets...)
	for i := range 200 {
		if i%3 > 0 {
			p.Expect(fmt.Sprint([]string{1: "PUBACK", 2: "PUBREC"}[i%3], " id=", i+1))
		}
		if i%2 == 0 {
			want = append(want, fmt.Sprint(i+1))
		}
	}
	b.expectOnly(s, "t", strings.Join(want, " "))
}

func TestACleanSessionRecognizesARepeatedMessageOfQoS2(t *testing.T) {
	b := start(t)
	s, p := b.clean().Subscribe("t:1"), b.clean()
	for _, dup := range []string{"0", "1"} {
		p.Send("PUBLISH topic=t qos=2 id=1 payload=once dup=" + dup)
		p.Expect("PUBREC id=1")
	}
	p.Send("PUBREL id=1", "PUBREL id=1")
	p.Expect("PUBCOMP reason=0x0")
	p.Expect("PUBCOMP reason=0x92")
	b.expectOnly(s, "t", "once")
}

func TestRetainedMessagesAreReplacedAndDeleted(t *testing.T) {
	data := t.TempDir()
	b := start(t, in(data))
	p := b.clean()
	for _, fields := range []string{"topic=t/a payload=old", "topic=t/a payload=new", "topic=t/b payload=deleted", "topic=t/b"} {
		p.Publish("retain=1 " + fields)
	}
	p.Sync()
	bt.StopBroker(t, b.Broker)
	b = startAnother(t, in(data))
	s := b.clean().Subscribe("t/#:0x11") // only for a new subscription
	s.Receive("payload=new retain=1 qos=0")
	b.expectOnly(s.Subscribe("t/#:0x11", "$share/g/t/a:1"), "t", "")
	b.expectOnly(s.Subscribe("t/#:1"), "t", "new")
}

func TestRetainedMessagesHaveALimit(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.MemoryLimit = 64 << 20 }) // That leaves 8 MiB for them.
	b.put("broker/settings", `{"memory_limit":{"of_memory":1}}`)
	large, p := " qos=1 retain=1 payload="+strings.Repeat("x", 3<<20), b.clean()
	for _, topic := range []string{"a", "b", "a", "a"} { // A replaced message frees its room.
		p.Publish("topic=" + topic + large)
	}
	p.Send("PUBLISH id=1 topic=c" + large)
	p.ExpectClosed("0x97")
	p = b.clean()
	p.Publish("topic=a qos=1 retain=1")
	p.Publish("topic=c" + large)
}

func TestSharedSubscriptions(t *testing.T) {
	c := startCluster(t)
	const filter = "$share/g/jobs/+"
	clean, lasts := c.at(1).connect("clean=1 receive-maximum=1"), c.at(2).connect("receive-maximum=1 "+persistent+"c")
	other, p := c.at(3).clean().Subscribe("$share/other/jobs/+:1"), c.at(3).clean()
	for _, member := range []*mqtttest.Client{clean, lasts} {
		member.Send("SUBSCRIBE id=1 filter=" + filter + ":2")
		member.Expect("SUBACK results=01")
	}
	p.Publish("topic=jobs/1 qos=2 payload=1")
	p.Publish("topic=jobs/2 qos=2 payload=2")
	unacked := clean.Expect("PUBLISH qos=1").Get("payload")
	if got := lasts.Receive("qos=1"); got.Get("payload") == unacked {
		t.Fatalf("both members got %v, want one message for each", got)
	}
	clean.Socket.Close()
	lasts.Receive("payload=" + unacked)
	lasts.Disconnect()
	c.at(3).expectOnly(other, "jobs/3", "1 2")
	other.Disconnect()
	c.at(1).awaitQueues("-shared", 1) // The absent member keeps its queue.

	lasts = c.at(3).connect(persistent+"c", "present=1")
	lasts.Receive("topic=jobs/3")
	lasts.Send("UNSUBSCRIBE id=1 filter=" + filter)
	lasts.Expect("UNSUBACK results=00")
	c.at(1).awaitQueues("-shared", 0)

	// A takeover with a clean start ends the last member's session.
	lasts.Subscribe(filter + ":1")
	c.at(1).connect("clean=1 client=c")
	c.at(1).awaitQueues("-shared", 0)
}

func TestAHubServesAnyNumberOfFiltersAndLeavesNothing(t *testing.T) {
	b := start(t)
	stays, s := b.clean().Subscribe("stays:1"), b.clean()
	var filters []string
	for i := range 1100 {
		filters = append(filters, fmt.Sprintf("%d/+:1", i))
	}
	s.Subscribe(filters...)
	if b.bindings() > 1001 {
		t.Errorf("the hub has %d bindings, want at most 1,001", b.bindings())
	}
	for _, first := range []string{"0", "700", "1099"} {
		stays.Publish("qos=1 payload=unwanted topic=" + first + "/a/b")
		b.expectOnly(s, first+"/a", "")
	}
	b.awaitQueues("", 1)
	s.Disconnect()
	wait.For(t, "one binding to remain", func() bool { return b.bindings() == 1 })
	b.expectOnly(stays, "stays", "")
	stays.Socket.Close()
	b.awaitQueues("", 0)
}

func TestALostHubDisconnectsItsClients(t *testing.T) {
	b := start(t)
	s := b.clean().Subscribe("t:1")
	b.request("DELETE", "connections/"+b.hubConnection(), "")
	s.ExpectClosed("0x83")
	b.expectOnly(b.clean().Subscribe("t:1"), "t", "")
}

func (b served) hubConnection() string {
	for _, c := range b.connections() {
		if strings.Contains(c.Name, "clean sessions") {
			return strings.ReplaceAll(c.Name, " ", "%20")
		}
	}
	b.t.Fatal("the hub's connection is not listed")
	return ""
}

func TestAFixedSubscriberLimitDropsQoS0AndThenEndsTheSession(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.SubscriberLimit = 32 << 20 })
	const messages = 50
	fast, p := b.clean().Subscribe("t:1"), b.clean()
	slow, stuck := b.clean().Subscribe("t:0"), b.connect("clean=1 receive-maximum=1").Subscribe("t:1")
	message := "topic=t qos=1 payload=" + strings.Repeat("x", 1<<20)
	for i := range messages {
		p.Publish(message)
		fast.Receive("topic=t")
		if i == 0 { // The socket doesn't hold that message, and a closing connection waits only seconds for its client.
			stuck.Expect("PUBLISH")
		}
	}
	stuck.ExpectClosed("0x97")
	slow.Send("SUBSCRIBE id=1 filter=end:1")
	got := 0
	for isSubscribed := false; ; got++ {
		if next := slow.Expect("!why"); next.Kind() == "SUBACK" && !isSubscribed {
			p.Publish("topic=end qos=1")
			isSubscribed = true
		} else if next.Get("topic") == "end" {
			break
		}
	}
	if got >= messages {
		t.Errorf("the slow client got %d packets, want some of its %d messages dropped", got, messages)
	}
}
