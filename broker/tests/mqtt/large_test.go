package mqtt

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// numbered returns a text of about 1.3 MB, in which no part can stand for another.
func numbered() string {
	var text strings.Builder
	for i := range 200_000 {
		fmt.Fprint(&text, i, ",")
	}
	return text.String()
}

func TestLargeAndSmallMessagesArriveWholeAndInOrder(t *testing.T) {
	b := start(t)
	payloads := []string{"first", numbered(), numbered()[1:], "between", numbered()[:70_000], "last"}
	for qos := range 3 {
		for kind, s := range map[string]*mqtttest.Client{
			"clean":      b.clean(),
			"persistent": b.connect(fmt.Sprint(persistent, "tcp", qos)),
			"web":        mqtttest.Dial(t, b.Addr("web-mqtt").String(), 4).Upgrade("/ws").Connect(fmt.Sprint(persistent, "web", qos)),
		} {
			topic, p := fmt.Sprint(kind, qos), b.clean()
			s.Subscribe(fmt.Sprint(topic, ":", qos))
			for _, payload := range payloads {
				p.Publish(fmt.Sprintf("qos=%d topic=%s payload=%s", qos, topic, payload))
			}
			p.Sync()
			b.expectOnly(s, topic, strings.Join(payloads, " "))
		}
	}
	for _, client := range []string{"tcp1", "tcp2"} {
		b.awaitMessages(client, 0, 0)
	}
}

func TestALargeRetainedMessageArrivesWhole(t *testing.T) {
	b := start(t)
	b.clean().Publish("retain=1 qos=1 topic=t payload=" + numbered())
	b.clean().Subscribe("t:1").Receive("retain=1 payload=" + numbered())
}

// Together, the unfinished packets exceed the 4 MiB that all clients may hold.
func TestPublishersOfLargeMessagesWaitForEachOther(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.MaxMessageSize, c.MemoryLimit = 2<<20, 16<<20 })
	b.put("broker/settings", `{"memory_limit":{"bytes":1000000000000}}`)
	const publishers = 6
	packet := mqtttest.Parse("PUBLISH qos=1 id=1 topic=t payload=" + numbered()).Encode(5)
	finish := make(chan struct{})
	var all []*mqtttest.Client
	for range publishers {
		p := b.clean()
		all = append(all, p)
		go func() { // A failed write shows as a missing PUBACK.
			_, _ = p.Socket.Write(packet[:len(packet)-1])
			<-finish
			_, _ = p.Socket.Write(packet[len(packet)-1:])
		}()
	}
	b.awaitInput(publishers, 1000)
	close(finish)
	for _, p := range all {
		p.Expect("PUBACK id=1")
	}
}

// awaitInput waits until the broker has read so many bytes from each of n connections.
func (b served) awaitInput(n int, bytes uint64) {
	b.t.Helper()
	wait.For(b.t, "the broker to read the beginning of each packet", func() bool {
		return len(slices.DeleteFunc(b.connections(), func(c apitypes.Connection) bool { return c.BytesIn < bytes })) == n
	})
}
