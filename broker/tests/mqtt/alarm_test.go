package mqtt

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func (b served) raiseDiskAlarm() {
	b.put("broker/settings", fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, 1<<60))
}

func (b served) endDiskAlarm() { b.put("broker/settings", `{"disk_free_limit":{"bytes":1}}`) }

func (b served) hasBlockedClient() bool {
	return slices.ContainsFunc(b.connections(), func(d apitypes.Connection) bool { return d.State == "blocked" })
}

func (b served) awaitReplacedMessages(n int) {
	b.t.Helper()
	want := fmt.Sprintf(`{reason="replaced_connection"} %d`, n)
	wait.For(b.t, "the metrics to have "+want, func() bool {
		_, metrics := bt.Fetch(b.t, bt.Guest, http.MethodGet, "http://"+b.HTTPAddr().String()+"/metrics", "")
		return strings.Contains(metrics, want+"\n")
	})
}

func (b served) connectOverWeb(fields string) *mqtttest.Client {
	return mqtttest.Dial(b.t, b.Addr("web-mqtt").String(), 5).Upgrade("/ws").Connect(fields)
}

// The broker still publishes the messages of QoS 0 that a client has left behind during an alarm.
func TestAMessageThatAnAlarmHasHeldUpSparesTheWill(t *testing.T) {
	b := start(t)
	readings := b.clean().Subscribe("reading:1")
	device := b.connect("clean=1 client=c will-retain=1" + willOn("state"))
	b.raiseDiskAlarm()
	device.Send("PUBLISH topic=state retain=1 payload=online", "PUBLISH topic=reading payload=1")
	device.Send("PUBLISH topic=other payload=" + strings.Repeat("x", 20_000)) // Less would pass the alarm at the close.
	wait.For(t, "the device to be blocked", b.hasBlockedClient)
	device.Socket.Close()
	wait.For(t, "the broker to notice that the device has left", func() bool { return !b.hasBlockedClient() })
	b.connect("clean=1 client=c")
	b.endDiskAlarm()

	readings.Receive("payload=1")
	b.clean().Subscribe("state:1").Receive("payload=gone retain=1")
	b.awaitReplacedMessages(1)
}

// Regression: the DISCONNECT waited behind the reading, so each return of the sensor published its will.
func TestASensorThatLeavesInOrderDuringAnAlarmHasNoWill(t *testing.T) {
	b := start(t)
	readings, wills := b.clean().Subscribe("reading:0"), b.clean().Subscribe("state:1")
	b.raiseDiskAlarm()
	hasWill := func() bool {
		return strings.Contains(bt.Request(t, b.Broker, bt.Guest, "GET", sessionsPath, "", 200), `"has_will":true`)
	}
	visit := func(sensor *mqtttest.Client, leave func(*mqtttest.Client)) {
		sensor.Send("PUBLISH topic=reading payload=first")
		wait.For(t, "the sensor to be blocked", func() bool { return b.hasBlockedClient() && hasWill() })
		sensor.Send("PUBLISH topic=reading payload=second", "DISCONNECT") // These stay in the socket.
		leave(sensor)
		wait.For(t, "the broker to delete the will", func() bool { return !hasWill() })
	}
	expectReadings := func() {
		readings.Receive("payload=first")
		readings.Receive("payload=second")
	}
	login := "clean=1 client=c" + willOn("state")
	visit(b.connectOverWeb(login), (*mqtttest.Client).CloseWeb)
	expectReadings()
	visit(b.connect(login), func(c *mqtttest.Client) { c.Socket.Close() })
	expectReadings()
	b.endDiskAlarm()
	b.expectOnly(wills, "state", "")
}

func TestTheFewLastMessagesOfADeadDeviceAndItsWillPassAnAlarm(t *testing.T) {
	for limit, bytes := range map[string]int64{"memory_limit": 1, "disk_free_limit": 1 << 60} {
		t.Run(limit, func(t *testing.T) {
			b := start(t)
			all := b.clean().Subscribe("#:1")
			device := b.connect("clean=1 client=c" + willOn("state"))
			b.put("broker/settings", fmt.Sprintf(`{%q:{"bytes":%d}}`, limit, bytes))
			device.Send("PUBLISH topic=reading retain=1 payload=kept", "PUBLISH topic=reading payload=plain")
			wait.For(t, "the device to be blocked", b.hasBlockedClient)
			device.Socket.Close()
			for _, payload := range []string{"kept", "plain", "gone"} {
				all.Receive("payload=" + payload)
			}
			b.clean().Subscribe("#:1").Receive("payload=kept retain=1")
		})
	}
}

func TestATakeoverCountsTheMessagesOfABlockedConnection(t *testing.T) {
	b := start(t)
	device := b.connect("clean=1 client=c")
	b.raiseDiskAlarm()
	long := "PUBLISH topic=t payload=" + strings.Repeat("x", 20_000)
	device.Send("PUBLISH topic=t", long, "PINGREQ", long, "PUBLISH topic=t")
	wait.For(t, "the device to be blocked", b.hasBlockedClient)
	b.connect("clean=1 client=c")
	b.awaitReplacedMessages(4)
}

func TestOnlyAPublishDuringAnAlarmBlocks(t *testing.T) {
	b := start(t)
	device := b.clean()
	device.Publish("topic=state qos=1 retain=1 payload=before")
	b.raiseDiskAlarm()
	device.Subscribe("state:1").Receive("payload=before")
	device.Sync()
	if b.hasBlockedClient() {
		t.Fatal("a client that has published only before the alarm is blocked, want it served")
	}
	_, err := device.Socket.Write([]byte("\x30\x80\x80\x40")) // A PUBLISH of 1 MiB begins.
	bt.Must(t, err)
	wait.For(t, "the client to be blocked before the rest arrives", b.hasBlockedClient)
}
