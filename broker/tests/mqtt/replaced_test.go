package mqtt

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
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
	sessions := map[string]string{"clean": "clean=1 client=", "lasts": lasting, "dead": "clean=1 will-retain=1 client=", "leaves": lasting, "joins": lasting}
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
		former[id].Socket.Write(mqtttest.Parse(packet).Encode(5)) // A broker that was cut off for long has closed the socket.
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
		if p := c.Expect("CONNACK"); p.Number("reason") != 0 {
			return errors.New(p.String())
		}
		return nil
	})
}

// The broker still publishes the messages of QoS 0 that a client has left behind during an alarm.
func TestAMessageThatAnAlarmHasHeldUpSparesTheWill(t *testing.T) {
	b := start(t)
	readings := b.clean().Subscribe("reading:1")
	device := b.connect("clean=1 client=c will-retain=1" + willOn("state"))
	b.put("broker/settings", fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, 1<<60))
	device.Send("PUBLISH topic=state retain=1 payload=online", "PUBLISH topic=reading payload=1")
	isBlocked := func() bool {
		return slices.ContainsFunc(b.connections(), func(d apitypes.Connection) bool { return d.State == "blocked" })
	}
	wait.For(t, "the device to be blocked", isBlocked)
	device.Socket.Close()
	wait.For(t, "the broker to notice that the device has left", func() bool { return !isBlocked() })
	b.connect("clean=1 client=c")
	b.put("broker/settings", `{"disk_free_limit":{"bytes":1}}`)

	readings.Receive("payload=1")
	b.clean().Subscribe("state:1").Receive("payload=gone retain=1")
	_, metrics := bt.Fetch(t, bt.Guest, http.MethodGet, "http://"+b.HTTPAddr().String()+"/metrics", "")
	if want := `{reason="replaced_connection"} 1`; !strings.Contains(metrics, want) {
		t.Errorf("the metrics lack %s", want)
	}
}

// Regression: the DISCONNECT waited behind the reading, so each return of the sensor published its will.
func TestASensorThatLeavesInOrderDuringAnAlarmHasNoWill(t *testing.T) {
	b := start(t)
	readings, wills := b.clean().Subscribe("reading:0"), b.clean().Subscribe("state:1")
	b.put("broker/settings", fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, 1<<60))
	isBlocked := func() bool {
		return slices.ContainsFunc(b.connections(), func(d apitypes.Connection) bool { return d.State == "blocked" })
	}
	hasWill := func() bool {
		return strings.Contains(bt.Request(t, b.Broker, bt.Guest, "GET", sessionsPath, "", 200), `"has_will":true`)
	}
	const rounds = 2
	for range rounds {
		sensor := b.connect("clean=1 client=c" + willOn("state"))
		sensor.Send("PUBLISH topic=reading payload=r")
		wait.For(t, "the sensor to be blocked", func() bool { return isBlocked() && hasWill() })
		sensor.Send("PUBLISH topic=reading payload=r", "DISCONNECT") // These stay in the socket.
		sensor.Socket.Close()
		wait.For(t, "the broker to delete the will", func() bool { return !hasWill() })
	}
	b.put("broker/settings", `{"disk_free_limit":{"bytes":1}}`)
	for range 2 * rounds {
		readings.Receive("payload=r")
	}
	b.expectOnly(wills, "state", "")
}
