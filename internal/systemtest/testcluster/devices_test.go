package testcluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var (
	deviceCount  = flag.Int("devices", 0, "the number of MQTT devices; 0 skips their tests")
	deviceRounds = flag.Int("device-rounds", 1, "how often the devices meet each fault")
)

// startForDevices starts three brokers that serve MQTT.
func startForDevices(t *testing.T) *run {
	t.Helper()
	if *deviceCount == 0 {
		t.Skip("skipped: runs with -devices NUMBER (make suite NAME=devices)")
	}
	t.Parallel()
	r := startConfig(t, Config{Dir: directory(t), Brokers: 3, MQTT: true})
	r.awaitMQTT()
	return r
}

// TestDevicesKeepThePromise checks that an acknowledged message is never lost, and that one of QoS 2 never
// comes twice.
func TestDevicesKeepThePromise(t *testing.T) {
	r := startForDevices(t)
	fleet, brokers := mqtttest.NewFleet(*deviceCount, r.seed), r.cluster.Brokers
	var clients, publishers sync.WaitGroup
	serving, stopServing := context.WithCancel(r.ctx)
	publishing, stopPublishing := context.WithCancel(serving)
	defer func() { stopPublishing(); stopServing(); publishers.Wait(); clients.Wait() }()
	clients.Go(func() {
		fleet.Serve(serving, time.Minute, func(random *rand.Rand) (net.Conn, error) {
			return net.DialTimeout("tcp", brokers[random.IntN(3)].MQTT, time.Second)
		})
	})
	r.await(fleet.Subscribed)
	publishers.Go(func() { fleet.Publish(publishing, 500) })
	awaitFlow := func() {
		since := time.Now()
		r.await(func() error { return fleet.Flows(since) })
	}
	faults := []Fault{Killed, Paused, Partitioned}
	if *long {
		faults = append(faults, Unheard, Mute, Deaf, Stopped)
	}
	for round := range *deviceRounds {
		first := r.random.IntN(3)
		for i, fault := range faults {
			awaitFlow()
			r.must(fault.Strike(r.ctx, r.cluster, brokers[(first+i)%3]))
			// The leaders dismiss a broker's consumers after 5 s, and its sessions after 10 s.
			r.wait([]time.Duration{6, 1, 12, 3}[round%4] * time.Second)
			r.must(fault.Mend(r.ctx, r.cluster, brokers[(first+i)%3]))
		}
		awaitFlow()
		r.cluster.Kill(brokers...)
		r.must(r.cluster.Restart(r.ctx, brokers...))
	}
	awaitFlow()
	stopPublishing()
	publishers.Wait()
	r.await(fleet.Finished)
	for i := range *deviceCount {
		r.awaitEmpty(i)
	}
	r.await(fleet.Finished)
	summary, problems := fleet.Judge()
	t.Log(summary)
	if problems = append(problems, r.cluster.Problems()...); len(problems) > 0 {
		r.fail(errors.New(systemtest.BrokenPromise + strings.Join(problems, "\n")))
	}
}

func (r *run) await(check func() error) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, 2*recoverTime)
	defer cancel()
	r.must(wait.Poll(ctx, check))
}

// awaitEmpty asks for a queue by its name, because a list may hold older counts.
func (r *run) awaitEmpty(device int) {
	r.await(func() error {
		q, err := r.cluster.Brokers[0].queue(r.ctx, fmt.Sprintf("mqtt-subscription-%dqos1", device))
		if err == nil && q.Messages > 0 {
			err = fmt.Errorf("the queue of device %d is %+v, want it empty", device, q)
		}
		return err
	})
}

func (r *run) connect(b *Broker, fields string, want ...string) *mqtttest.Client {
	r.t.Helper()
	return mqtttest.Dial(r.t, b.MQTT, 5).Connect(fields, want...)
}

// awaitMQTT waits until all brokers know that the cluster's format level allows MQTT.
func (r *run) awaitMQTT() {
	for _, b := range r.cluster.Brokers {
		wait.Until(r.t, b.Name+" to accept MQTT", func() error {
			probe, err := net.Dial("tcp", b.MQTT) // The port is closed while the broker has no majority.
			if err != nil {
				return err
			}
			probe.Close()
			c := mqtttest.Dial(r.t, b.MQTT, 5)
			defer c.Socket.Close()
			c.Send("CONNECT")
			if p, err := c.Read(wait.Patience); err != nil || p.Number("reason") != 0 {
				return fmt.Errorf("got %v and the error %v", p, err)
			}
			return nil
		})
	}
}

// TestDevicesOfALostBrokerLeaveTheirWills also checks that they learn of their disconnection.
func TestDevicesOfALostBrokerLeaveTheirWills(t *testing.T) {
	r := startForDevices(t)
	well := r.cluster.Brokers[2]
	watcher := r.connect(well, "clean=1").Subscribe("will:2")
	for i, fault := range []Fault{Partitioned, Paused} {
		victim := r.cluster.Brokers[i]
		fields := fmt.Sprint("session-expiry=3600 client=", i)
		device := r.connect(victim, fields+" will-qos=2 will-topic=will will-payload="+victim.Name).Subscribe("t:1")
		r.must(fault.Strike(r.ctx, r.cluster, victim))
		watcher.Receive("payload=" + victim.Name)
		if fault.Name == Partitioned.Name {
			device.ExpectClosed("0x8b")
		}
		r.connect(well, fields, "present=1").Disconnect()
		r.must(fault.Mend(r.ctx, r.cluster, victim))
		if fault.Name == Paused.Name {
			device.ExpectClosed("0x8e")
		}
		r.awaitMQTT()
	}
	r.connect(well, "clean=1").Publish("topic=will qos=1 payload=last")
	watcher.Receive("payload=last")
}

// TestDevicesGetAReleaseForAPurgedMessage covers a message that will never come again. Its packet id is
// released a minute after CONNECT, with the next message.
func TestDevicesGetAReleaseForAPurgedMessage(t *testing.T) {
	if !*long {
		t.Skip("skipped: runs with -long (make suite NAME=devices)")
	}
	r := startForDevices(t)
	b := r.cluster.Brokers[0]
	device, publisher := r.connect(b, "session-expiry=3600 client=c").Subscribe("t:2"), r.connect(b, "clean=1")
	publisher.Publish("topic=t qos=2 payload=purged")
	id := device.Expect("PUBLISH").Get("id")
	device.Disconnect()
	r.must(b.api().Call(r.ctx, "DELETE", "/api/queues/%2F/mqtt-subscription-cqos1/contents", nil, nil))
	device = r.connect(b, "session-expiry=3600 client=c", "present=1")
	r.wait(time.Minute)
	publisher.Publish("topic=t qos=2 payload=new")
	if got := device.Expect("!why").String() + device.Expect("!why").String(); !strings.Contains(got, `"PUBREL" "id=`+id+`"`) || !strings.Contains(got, "payload=new") {
		t.Errorf("got %s, want the new message and a PUBREL with the id %s", got, id)
	}
}
