package beside

import (
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
)

func needsMosquittoSuite(t *testing.T) {
	if !*withMosquitto {
		t.Skip("skipped: runs with -mosquitto (make suite NAME=mosquitto)")
	}
}

// TestMosquittoBridges connects real bridges to our broker, or to mosquitto as the peer.
func TestMosquittoBridges(t *testing.T) {
	needsMosquittoSuite(t)
	center := startMQTT(t, mosquitto, "").Config.MQTTAddress()
	for _, version := range []string{"mqttv31", "mqttv311", "mqttv50"} {
		t.Run(version, func(t *testing.T) {
			connect := func(address string) *mqtttest.Client { return mqtttest.Dial(t, address, 5).Connect("clean=1") }
			topic, filter := " topic="+version, version+"/#:1"
			connect(center).Publish("qos=1 retain=1 payload=early" + topic + "/early")
			settings := fmt.Sprintf("connection %s\naddress %s\nbridge_protocol_version %[1]s\ntopic %[1]s/# both 1\n", version, center)
			edge := launchMQTT(t, mosquitto(t), launch.Config{Settings: settings}).Config.MQTTAddress()
			watchers := []*mqtttest.Client{connect(edge).Subscribe(filter), connect(center).Subscribe(filter)}
			expect := func(payload string) {
				for _, w := range watchers {
					w.Receive("payload=" + payload)
				}
			}
			expect("early")
			for i, from := range []string{edge, center, edge, center} { // An echo would precede the next message.
				connect(from).Publish(fmt.Sprintf("qos=1 retain=%d payload=%d%s/%[2]d", i/2, i, topic))
				expect(fmt.Sprint(i))
			}
			connect(center).Subscribe(version + "/2:1").Receive("retain=1 payload=2")
			connect(edge).Subscribe(version + "/3:1").Receive("retain=1 payload=3")
		})
	}
}

// The standard is the reference, so the suite runs this test without a peer.
func TestAKeepAliveOf10SecondsEndsAfter15(t *testing.T) {
	needsMosquittoSuite(t)
	c := mqtttest.Dial(t, startMQTT(t, mosquitto, "").Config.MQTTAddress(), 4).Connect("clean=1 keep-alive=10")
	began := time.Now()
	c.Sync()
	_, err := c.Read(time.Minute)
	if took := time.Since(began); took < 15*time.Second || took > 16*time.Second {
		t.Errorf("the connection ended after %v with %v, want 15 s", took, err)
	}
}
