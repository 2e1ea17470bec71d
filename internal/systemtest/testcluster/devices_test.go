package testcluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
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
	return startConfig(t, Config{Dir: directory(t), Brokers: 3, MQTT: true})
}

// fleet is a ring of devices with lasting sessions. Each publishes to the next two, at QoS 1 and 2 in turn.
type fleet struct {
	*run
	devices []*mqtttest.Device
	mu      struct {
		sync.Mutex
		acknowledged map[string]bool  // by payload: the sender, its number for the message, and the QoS
		received     []map[string]int // by device, then by payload
		latest       []time.Time      // when each device last received a message
		connections  int
		problems     []string
	}
}

// TestDevicesKeepThePromise checks that an acknowledged message is never lost, and that one of QoS 2 never
// comes twice.
func TestDevicesKeepThePromise(t *testing.T) {
	f := &fleet{run: startForDevices(t)}
	var clients, publishers sync.WaitGroup
	serving, stopServing := context.WithCancel(f.ctx)
	publishing, stopPublishing := context.WithCancel(serving)
	defer func() { stopPublishing(); stopServing(); publishers.Wait(); clients.Wait() }()
	f.awaitMQTT()
	f.create(*deviceCount)
	for i := range f.devices {
		clients.Go(func() { f.serve(serving, i) })
	}
	f.await("all devices to subscribe", func(i int) bool { subscribed, _ := f.devices[i].State(); return subscribed })
	for i := range f.devices {
		publishers.Go(func() { f.publish(publishing, i) })
	}
	faults := []Fault{Killed, Paused, CutOff}
	if *long {
		faults = append(faults, Unheard, Mute, Deaf, Stopped)
	}
	for round := range *deviceRounds {
		for i, victim := 0, f.random.IntN(3); i < len(faults); i++ {
			f.strike(faults[i], f.cluster.Brokers[(victim+i)%3], round)
		}
		f.awaitFlow()
		f.cluster.Kill(f.cluster.Brokers...)
		f.must(f.cluster.Restart(f.ctx, f.cluster.Brokers...))
	}
	f.awaitFlow()
	stopPublishing()
	publishers.Wait()
	f.drain()
	f.judge()
}

func (f *fleet) create(n int) {
	f.mu.acknowledged, f.mu.latest = map[string]bool{}, make([]time.Time, n)
	for i := range n {
		received := map[string]int{}
		f.mu.received = append(f.mu.received, received)
		f.devices = append(f.devices, &mqtttest.Device{
			Version: uint64(4 + i%2), AtRelease: i%4 < 2, Patience: 2 * time.Second,
			Connect: fmt.Sprint("session-expiry=3600 keep-alive=60 client=", i), Filters: fmt.Sprintf("filter=from/%d:2 filter=from/%d:2", (i+n-1)%n, (i+n-2)%n),
			Acknowledged: func(p mqtttest.Packet) { f.note(func() { f.mu.acknowledged[p.Get("payload")] = true }) },
			Deliver:      func(p mqtttest.Packet) { f.note(func() { received[p.Get("payload")]++; f.mu.latest[i] = time.Now() }) },
		})
	}
}

func (f *fleet) note(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// serve connects a device to random brokers. It also breaks the connection now and then, as a radio would.
func (f *fleet) serve(ctx context.Context, i int) {
	random := rand.New(rand.NewPCG(f.seed, uint64(i)))
	for base.Sleep(ctx, time.Duration(random.Int64N(int64(500*time.Millisecond)))) == nil {
		socket, err := net.DialTimeout("tcp", f.cluster.Brokers[random.IntN(3)].MQTT, time.Second)
		if err != nil {
			continue
		}
		connected, disconnect := context.WithTimeout(ctx, time.Duration(random.Int64N(int64(time.Minute))))
		context.AfterFunc(connected, func() { socket.Close() })
		err = f.devices[i].Serve(socket)
		disconnect()
		f.note(func() {
			if f.mu.connections++; errors.Is(err, mqtttest.ErrBroken) || errors.Is(err, mqtttest.ErrMalformed) {
				f.mu.problems = append(f.mu.problems, fmt.Sprintf("device %d: %v", i, err))
			}
		})
	}
}

// publish sends bursts of four messages. All devices together send about 500 messages in a second.
func (f *fleet) publish(ctx context.Context, i int) {
	random, count := rand.New(rand.NewPCG(f.seed+1, uint64(i))), len(f.devices)
	for n := 0; base.Sleep(ctx, time.Duration(random.IntN(16*count))*time.Millisecond) == nil; {
		if _, unfinished := f.devices[i].State(); unfinished > 8 {
			continue
		}
		for range 4 {
			n++
			f.devices[i].Publish(fmt.Sprintf("topic=from/%d qos=%d payload=%[1]d/%[3]d/%[2]d", i, 1+n%2, n))
		}
	}
}

// strike plays a fault. The leaders dismiss a broker's consumers after 5 s, and its sessions after 10 s.
func (f *fleet) strike(fault Fault, victim *Broker, round int) {
	f.awaitFlow()
	f.must(fault.Strike(f.ctx, f.cluster, victim))
	f.wait([]time.Duration{6 * time.Second, time.Second, 12 * time.Second, 3 * time.Second}[round%4])
	f.must(fault.Mend(f.ctx, f.cluster, victim))
}

// awaitFlow waits until half of the devices have received another message.
func (f *fleet) awaitFlow() {
	since := time.Now()
	ctx, cancel := context.WithTimeout(f.ctx, recoverTime)
	defer cancel()
	f.must(wait.Poll(ctx, func() (err error) {
		f.note(func() {
			if silent := len(slices.DeleteFunc(slices.Clone(f.mu.latest), since.Before)); silent > len(f.devices)/2 {
				err = fmt.Errorf("%d devices receive nothing", silent)
			}
		})
		return err
	}))
}

func (f *fleet) await(what string, holds func(device int) bool) {
	ctx, cancel := context.WithTimeout(f.ctx, 2*recoverTime)
	defer cancel()
	for i := range f.devices {
		if err := wait.Poll(ctx, wait.True(func() bool { return holds(i) })); err != nil {
			f.fail(fmt.Errorf("waiting for %s, at device %d: %w; %q", what, i, err, f.problems()))
		}
	}
	f.cluster.Timeline.Note("the wait for %s is over", what)
}

// drain waits until all exchanges are finished, and no queue holds a message or a copy.
func (f *fleet) drain() {
	isFinished := func(i int) bool { _, unfinished := f.devices[i].State(); return unfinished == 0 }
	f.await("the last acknowledgements", isFinished)
	f.await("empty queues", func(i int) bool {
		q, err := f.cluster.Brokers[0].queue(f.ctx, fmt.Sprintf("mqtt-subscription-%dqos1", i))
		return err == nil && q.Messages == 0
	})
	f.await("the last releases", isFinished)
}

func (f *fleet) problems() (all []string) {
	f.note(func() { all = slices.Clone(f.mu.problems[:min(len(f.mu.problems), 20)]) })
	return append(all, f.cluster.Problems()...)
}

func (f *fleet) judge() {
	f.note(func() {
		repeated := 0
		for payload := range f.mu.acknowledged {
			var sender int
			fmt.Sscanf(payload, "%d/", &sender)
			for _, i := range []int{(sender + 1) % len(f.devices), (sender + 2) % len(f.devices)} {
				times := f.mu.received[i][payload]
				if repeated += max(times-1, 0); times == 0 || times > 1 && strings.HasSuffix(payload, "/2") {
					f.mu.problems = append(f.mu.problems, fmt.Sprintf("device %d got the message %s %d times", i, payload, times))
				}
			}
		}
		f.t.Logf("%d devices, %d connections, %d acknowledged messages, %d repeated deliveries, %d problems\n%s",
			len(f.devices), f.mu.connections, len(f.mu.acknowledged), repeated, len(f.mu.problems), f.cluster.Timeline)
	})
	if problems := f.problems(); len(problems) > 0 {
		f.fail(errors.New(systemtest.BrokenPromise + strings.Join(problems, "\n")))
	}
}

func (r *run) connect(b *Broker, fields string, want ...string) *mqtttest.Client {
	r.t.Helper()
	return mqtttest.Dial(r.t, b.MQTT, 5).Connect(fields, want...)
}

// awaitMQTT waits until all brokers know that the cluster's format level allows MQTT.
func (r *run) awaitMQTT() {
	for _, b := range r.cluster.Brokers {
		wait.Until(r.t, b.Name+" to accept MQTT", func() error {
			c := mqtttest.Dial(r.t, b.MQTT, 5)
			defer c.Socket.Close()
			c.Send("CONNECT")
			if p := c.Expect("CONNACK"); p.Number("reason") != 0 {
				return errors.New(p.String())
			}
			return nil
		})
	}
}

// TestDevicesOfALostBrokerLeaveTheirWills also checks that they learn of their disconnection.
func TestDevicesOfALostBrokerLeaveTheirWills(t *testing.T) {
	r := startForDevices(t)
	r.awaitMQTT()
	well := r.cluster.Brokers[2]
	watcher := r.connect(well, "clean=1").Subscribe("will:2")
	for i, fault := range []Fault{CutOff, Paused} {
		victim := r.cluster.Brokers[i]
		fields := fmt.Sprint("session-expiry=3600 client=", i)
		device := r.connect(victim, fields+" will-qos=2 will-topic=will will-payload="+victim.Name).Subscribe("t:1")
		r.must(fault.Strike(r.ctx, r.cluster, victim))
		if watcher.Receive("payload=" + victim.Name); fault.Name == CutOff.Name {
			device.ExpectClosed("0x83")
		}
		r.connect(well, fields, "present=1").Disconnect()
		if r.must(fault.Mend(r.ctx, r.cluster, victim)); fault.Name == Paused.Name {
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
	r.awaitMQTT()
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
