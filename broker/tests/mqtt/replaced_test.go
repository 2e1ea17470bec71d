package mqtt

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// The packets reach a broker that hears nothing of the others, and its changes arrive after the takeovers.
func TestAReplacedConnectionChangesNothing(t *testing.T) {
	c := startCluster(t)
	b := c.at(1)
	wills, live := b.clean().Subscribe("will/#:1"), b.clean().Subscribe("state/#:1")
	late := map[string]string{
		"clean":  "PUBLISH topic=state/clean retain=1 payload=stale",
		"lasts":  "PUBLISH topic=state/lasts retain=1 qos=2 id=1 payload=stale",
		"dead":   "PUBLISH topic=will/dead retain=1 qos=1 id=1 payload=stale",
		"leaves": "UNSUBSCRIBE id=1 filter=news",
		"joins":  "SUBSCRIBE id=1 filter=news:1",
	}
	sessions := map[string]string{"clean": "clean=1 client=", "lasts": persistent, "dead": "clean=1 will-retain=1 client=", "leaves": persistent, "joins": persistent}
	former, next := map[string]*mqtttest.Client{}, map[string]*mqtttest.Client{}
	for id, fields := range sessions {
		former[id] = c.at(3).connect(fields + id + willOn("will/"+id))
	}
	former["leaves"].Subscribe("news:1", "end/leaves:1")
	former["joins"].Subscribe("end/joins:1")

	c.setWires(proxy.Silent)
	for id, fields := range sessions {
		next[id] = b.dial(5)
		next[id].Send("CONNECT " + fields + id)
	}
	for range sessions { // Each will shows a takeover.
		wills.Receive("payload=gone")
	}
	for _, id := range []string{"clean", "lasts"} {
		next[id].Expect("CONNACK reason=0x0")
		next[id].Publish("retain=1 qos=1 payload=new topic=state/" + id)
	}
	for id, packet := range late {
		former[id].Socket.Write(mqtttest.Parse(packet).Encode(5)) // A broker that was partitioned for long has closed the socket.
	}
	c.setWires(proxy.Passes)
	for _, client := range former {
		client.Socket.SetReadDeadline(time.Now().Add(wait.Patience))
		io.Copy(io.Discard, client.Socket) // The end may be a reset.
	}
	c.at(3).awaitService()

	b.expectOnly(live, "state", "new new")
	b.expectOnly(wills, "will", "")
	b.expectOnly(b.clean().Subscribe("state/#:1", "will/#:1"), "state", "new new gone")
	b.clean().Publish("topic=news qos=1 payload=news")
	for id, want := range map[string]string{"leaves": "news", "joins": ""} {
		next[id].Expect("CONNACK reason=0x0 present=1")
		b.expectOnly(next[id], "end/"+id, want)
	}
}

// awaitService waits until the broker accepts a client. That commit follows all its earlier ones.
func (b served) awaitService() {
	b.t.Helper()
	wait.Until(b.t, "the broker to accept a client", func() error {
		c := b.dial(5)
		defer c.Socket.Close()
		c.Send("CONNECT clean=1")
		if p, err := c.Read(wait.Patience); err != nil || p.Number("reason") != 0 {
			return fmt.Errorf("got %v and the error %v", p, err)
		}
		return nil
	})
}
