package mqtt

import (
	"fmt"
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// The wills are three times as large as all that may pass an alarm.
func TestWillsWaitUntilTheirSubscribersMakeRoom(t *testing.T) {
	const wills = 30
	b := start(t)
	monitor := b.connect(persistent + "monitor").Subscribe("state:1")
	monitor.Socket.Close()
	var devices []*mqtttest.Client
	for i := range wills {
		devices = append(devices, b.connect(fmt.Sprintf("clean=1 client=d%d will-qos=1 will-topic=state will-payload=%s", i, strings.Repeat("x", 50_000))))
	}
	b.raiseDiskAlarm()
	for _, device := range devices {
		device.Socket.Close()
	}
	var stored uint64
	wait.For(t, "each will to be stored, or to wait in its session", func() bool {
		stored = 0
		for _, q := range bt.Get[[]apitypes.Queue](t, b.Broker, "queues") {
			stored += q.Messages
		}
		return stored > 0 && len(b.connections()) == 0
	})
	b.clean().ExpectSilence() // Wills that ignore the alarm arrive meanwhile.
	if waiting := strings.Count(bt.Request(t, b.Broker, bt.Guest, "GET", sessionsPath, "", 200), `"has_will":true`); waiting < wills/2 {
		t.Fatalf("%d of %d wills wait in their sessions, want most of them", waiting, wills)
	}
	monitor = b.connect(persistent + "monitor")
	for range wills { // The alarm lasts.
		monitor.Receive("topic=state")
	}
}
