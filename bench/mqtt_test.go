package bench

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// compareMQTT runs each scenario of MQTT briefly, and checks the figures of the named brokers.
func compareMQTT(t *testing.T, against string, brokers ...string) {
	expect(t, compare(t, "--against", against, "--scenario", "mqtt-sessions", "--count", "3000", "--size", "32-40000:1,256:50"), brokers, 3000)
	d := compare(t, "--against", against, "--scenario", "mqtt-fan-out,mqtt-devices", "--duration", "5ms", "--consumers", "20", "--connections", "50")
	for _, name := range brokers {
		fanOut, devices := d.History().Results["mqtt-fan-out"][name], d.History().Results["mqtt-devices"][name]
		if len(fanOut) != 3 || fanOut["delivery_rate"].Value <= 0 || fanOut["dropped"].Value != 0 {
			t.Errorf("%s: the fan-out has %+v, want three figures, deliveries, and none dropped", name, fanOut)
		}
		_, hasMemory := devices["device_bytes"]
		if hasAMQP := name != "mosquitto"; !hasMemory || devices["reconnect_ms"].Value <= 0 || devices["confirm_max_ms"].Value > 0 != hasAMQP {
			t.Errorf("%s: the devices have %+v, want memory, a time to reconnect, and a confirm's wait if there is AMQP", name, devices)
		}
	}
}

func TestTheScenariosOfMQTTRun(t *testing.T) {
	t.Parallel()
	compareMQTT(t, "null", "mirrormq")
}

func TestMQTTBesideMosquittoAndRabbitMQ(t *testing.T) {
	t.Parallel()
	systemtest.Suite(t)
	peer.RabbitMQ(t)
	if err := launch.Installed(launch.Mosquitto{}); err != nil {
		testsupport.Impossible(t, err.Error())
	}
	compareMQTT(t, "mosquitto,rabbitmq", "mirrormq", "mosquitto", "rabbitmq")
}

func TestAFanOutMayDropMessagesButNotRepeatOrDamageThem(t *testing.T) {
	var f fanOut
	deliver, body := f.subscriber(), newBody(64, 1)
	for _, sequence := range []uint64{1, 3, 3, 2, 4} {
		stamp{sequence: sequence}.put(body)
		deliver(driver.Delivery{Body: body})
	}
	deliver(driver.Delivery{Body: body[1:]})
	if f.arrived() != 3 || f.dropped.Load() != 1 || f.wrong.Load() != 3 {
		t.Errorf("%d messages arrived, %d were dropped and %d are wrong, want 3, 1 and 3", f.arrived(), f.dropped.Load(), f.wrong.Load())
	}
}

func TestDevicesThatCannotConnectLeaveTheRowsEmpty(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(t, err)
	defer listener.Close()
	go func() {
		if socket, err := listener.Accept(); err == nil {
			socket.Close()
		}
	}()
	list, err := scenarios(t, "--scenario", "mqtt-devices", "--connections", "1", "--warm-up", "0")
	testsupport.Must(t, err)
	got, err := Run(t.Context(), Target{URLs: []string{""}, MQTT: []string{listener.Addr().String()}}, list[0].Scenario)
	if !errors.Is(err, errVerification) || !strings.Contains(err.Error(), "only 0 of 1") || got.Patterns[0].Rate >= 0 {
		t.Errorf("got %+v and the error %v, want no figure and a failed verification", got.Patterns, err)
	}
}

func TestMQTTRefusesWhatItCannotMeasure(t *testing.T) {
	for flag, value := range map[string]string{"--kill-after": "1s", "--window": "1001", "--consumers": "3"} {
		list, err := scenarios(t, "--scenario", "mqtt-sessions", flag, value)
		testsupport.Must(t, err)
		if err := list[0].validate(); err == nil || !strings.Contains(err.Error(), flag) {
			t.Errorf("%s %s: the error is %v, want one that names the flag", flag, value, err)
		}
	}
}
