package mqtt

import (
	"fmt"
	"strings"
	"testing"
)

func TestTheRetainedMessageIsTheLastLiveOne(t *testing.T) {
	c := startCluster(t)
	first, second, reader := c.at(1).clean(), c.at(2).clean(), c.at(3).clean()
	clean, queued := c.at(3).clean().Subscribe("t/#:0"), c.at(1).connect(persistent+"s").Subscribe("t/#:0")
	for round := range 40 {
		publish := fmt.Sprintf("PUBLISH retain=1 id=%d qos=%d topic=t/%[1]d payload=", round+1, round%2)
		first.Send(publish + "first")
		second.Send(publish + "second")
		clean.Receive("")
		queued.Receive("")
		last := "payload=" + clean.Receive("").Get("payload")
		queued.Receive(last)
		reader.Subscribe(fmt.Sprintf("t/%d:0", round+1)).Receive("retain=1 " + last)
	}
}

func TestARefusedMessageIsNotRetained(t *testing.T) {
	b := start(t)
	a, p := b.amqp(), b.clean()
	a.Declare("q", map[string]any{"x-max-length": 2, "x-overflow": "reject-publish"})
	a.Bind("q", "t.*", "amq.topic")
	p.Publish("qos=1 retain=1 topic=t/a payload=stored")
	var packets []string
	for i, topic := range strings.Fields("t/b t/b t/a t/a t/c t/d/free") {
		packets = append(packets, fmt.Sprintf("PUBLISH qos=1 retain=1 id=%d payload=%[1]d topic=%s", i+1, topic))
	}
	p.Send(packets...)
	for i, reason := range strings.Fields("0x0 0x97 0x97 0x97 0x97 0x10") {
		p.Expect(fmt.Sprintf("PUBACK id=%d reason=%s", i+1, reason))
	}
	b.expectOnly(b.clean().Subscribe("t/#:1"), "t", "stored 1 6")
}

// The filters overlap, so that a few topics make 19,200 retained messages wait.
func TestWaitingRetainedMessagesDisplaceNoUpdate(t *testing.T) {
	b := start(t)
	const topics, filters = 300, 64
	b.retainNumbers("long", topics, "old")
	b.retainNumbers("first", 1, "closes-the-window")
	s := b.connect("clean=1 receive-maximum=1").Subscribe(strings.Fields("first/#:1 first/+:1" + strings.Repeat(" long/#:0", filters))...)
	witness := b.clean().Subscribe("long/0001:32")
	b.clean().Publish("retain=1 topic=long/0001 payload=new")
	witness.Receive("payload=new")
	for range 2 + topics*filters {
		s.Receive("retain=1")
	}
	s.Receive("retain=0 payload=new")
}
