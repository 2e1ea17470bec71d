package mqtt

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
)

func TestACleanSessionKeepsAllMessagesOfABurst(t *testing.T) {
	c := startCluster(t)
	const messages = 1200
	subscribers := []*mqtttest.Client{c.at(1).clean().Subscribe("t/#:1"), c.at(2).clean().Subscribe("t/#:0")}
	p, payload := c.at(1).clean(), strings.Repeat("x", 50_000)
	for i := range messages {
		p.Publish(fmt.Sprint("qos=1 topic=t/", i, " payload=", payload))
	}
	for _, s := range subscribers {
		for i := range messages {
			s.Receive(fmt.Sprint("topic=t/", i))
		}
	}
}

// The watermark applies to the memory of the whole process, so this test is not parallel.
func TestWhenMemoryRunsShortThoseFurthestBehindGoFirst(t *testing.T) {
	var alarms bt.LogCounter
	b := startAnother(t, func(c *broker.Config) { c.MemoryLimit, c.Logger = 160<<20, alarms.Of("alarm: publishers are blocked") })
	for range 50 { // They share their bodies, so only the last one frees memory.
		b.connect("clean=1 receive-maximum=1").Subscribe("all:1")
	}
	behind, reader, p := b.clean().Subscribe("some:1"), b.clean().Subscribe("all:1"), b.clean()
	payload := " payload=" + strings.Repeat("x", 1<<20)
	for range 10 {
		p.Publish("qos=1 topic=some" + payload)
	}
	for i := range 250 {
		p.Publish("qos=1 topic=all" + payload)
		reader.Receive("topic=all")
		if i%10 == 0 { // It stays ten messages behind. A client that reads nothing for 10 s counts as stuck.
			behind.Receive("topic=some")
			p.Publish("qos=1 topic=some" + payload)
		}
	}
	for range 10 {
		behind.Receive("topic=some")
	}
	if alarms.Load() > 0 {
		t.Error("an alarm has blocked the publishers, want the subscribers to go before that")
	}
	_, metrics := bt.Fetch(t, bt.Guest, http.MethodGet, "http://"+b.HTTPAddr().String()+"/metrics", "")
	if strings.Contains(metrics, `mqtt_messages_dropped_total{reason="slow_client"} 0`) {
		t.Error("no message counts as slow_client, want those that waited for the disconnected subscribers")
	}
}
