//go:build !race

package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttserver"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/queue"
)

// simSeedsPerDeviceRun scales -sim.seeds down. A run takes about three seconds.
const simSeedsPerDeviceRun = 50

// simDevices gives each process the real packages messaging and mqttserver, and connects devices to them.
//
// Go's scheduler orders the goroutines of the connections, so a seed repeats a run only roughly. A pause
// stops a process's sockets, links and groups, but not the timers of its connections.
type simDevices struct {
	s       *simulation
	servers map[*simProcess]*mqttserver.Server
}

// watch starts the servers of the processes that have become ready.
func (v *simDevices) watch() {
	for _, b := range v.s.brokers {
		if p := b.process; p != nil && p.ready && !p.stopping && v.servers[p] == nil {
			v.servers[p] = v.serve(p)
		}
	}
	v.s.after(20*time.Millisecond, v.watch)
}

func (v *simDevices) serve(p *simProcess) *mqttserver.Server {
	b := p.broker
	b.config.MaxMessageSize = 1 << 20
	b.messaging = messaging.New(b.metadata.ForClients(), b.messagingConfig(sockets.Shares{}, 0))
	b.server = transport.New(b.messaging, nil, b.logger)
	settings, _ := protocolconf.Parse(map[string]string{"mqtt.prefetch": fmt.Sprint(1 + v.s.random.IntN(10))})
	server := mqttserver.New(mqttserver.Config{
		MQTT: settings.MQTT, Transport: b.server, Store: b.metadata, CallContext: b.life.CallContext, Partitioned: b.life.Partitioned,
		Pause: b.pause,
		Settings: transport.Settings{
			Broker: p.of.name, MaxMessage: 1 << 20, MaxProperties: 1 << 10,
			Authenticate: func(context.Context, login.Credentials) (*login.Identity, error) {
				return login.Internal(b.metadata.View, users.Operator), nil
			},
		},
	})
	b.life.Spawn(func() { server.Run(b.life.Context()) })
	b.startSteward(server)
	b.life.SetReady()
	context.AfterFunc(b.life.Context(), func() {
		b.messaging.CloseAll(stopReason) // A publisher that waits for a relocation does not read its socket.
		if p.dead {                      // The connections' goroutines must end. Nothing that they do has an effect any more.
			b.stopFailed(b.life.Context())
		}
	})
	return server
}

// dial connects a device to a random broker.
func (v *simDevices) dial(random *rand.Rand) (net.Conn, error) {
	p := v.s.brokers[random.IntN(len(v.s.brokers))].process
	server := v.servers[p]
	if server == nil {
		return nil, errors.New("the broker is down")
	}
	device, near := net.Pipe()
	far, broker := net.Pipe()
	delay := time.Duration(random.Int64N(int64(50 * time.Millisecond)))
	go p.carry(near, far, delay)
	go p.carry(far, near, delay)
	context.AfterFunc(p.broker.life.Context(), func() { near.Close(); far.Close() })
	server.Transport.Start(context.Background(), broker, server.Over(nil))
	return device, nil
}

// carry passes bytes on with a delay. It buffers them, as TCP does, and holds them back during a pause.
func (p *simProcess) carry(from, to net.Conn, delay time.Duration) {
	type chunk struct {
		bytes []byte
		due   time.Time
	}
	chunks := make(chan chunk, 1000)
	go func() {
		defer close(chunks)
		for {
			bytes := make([]byte, 256)
			n, err := from.Read(bytes)
			if err != nil {
				return
			}
			chunks <- chunk{bytes[:n], time.Now().Add(delay)}
		}
	}()
	defer to.Close()
	for c := range chunks {
		for pass(time.Until(c.due)); p.paused && !p.dead; {
			pass(10 * time.Millisecond)
		}
		if !p.dead {
			_, _ = to.Write(c.bytes) // The other end may have left.
		}
	}
}

// queued names a queue that still holds a message, or returns "".
func (v *simDevices) queued(devices int) (name string) {
	for _, b := range v.s.brokers {
		b.process.broker.metadata.View(func(t *topology.State) {
			for i := range devices {
				q := t.Queue("/", fmt.Sprintf("mqtt-subscription-%dqos1", i))
				if g := b.process.groups[q.Group]; q.IsMoving() {
					name = q.Name
				} else if g != nil {
					if info, _ := g.State().Queue(q.ID); info.Messages > 0 {
						name = q.Name
					}
				}
			}
		})
	}
	return name
}

// relocate asks a random broker to move a random device's queue.
func (v *simDevices) relocate(devices int) {
	s := v.s
	if p := s.brokers[s.random.IntN(len(s.brokers))].process; v.servers[p] != nil && !p.paused && !p.stopping {
		p.broker.metadata.View(func(t *topology.State) {
			if q := t.Queue("/", fmt.Sprintf("mqtt-subscription-%dqos1", s.random.IntN(devices))); q != nil {
				s.relocate(p, q.ID)
			}
		})
	}
	if !s.calm {
		s.after(s.between(0, time.Second), func() { v.relocate(devices) })
	}
}

func (s *simulation) untilNil(what string, check func() error) {
	s.until(3*time.Minute, what, func() string {
		if err := check(); err != nil {
			return err.Error()
		}
		return ""
	})
}

// troubleDevices injects one fault, and lets time pass. The leaders dismiss a broker's consumers after 5 s,
// and its sessions after 10 s.
func (s *simulation) troubleDevices() {
	b := s.brokers[s.random.IntN(len(s.brokers))]
	p, lasts := b.process, s.between(0, []time.Duration{1, 7, 12}[s.random.IntN(3)]*time.Second)
	switch kind := s.random.IntN(7); {
	case p == nil || p.paused || p.stopping:
	case kind == 0:
		b.crash()
	case kind == 1:
		for _, b := range s.brokers {
			b.crash()
		}
	case kind == 2:
		p.pause(lasts)
	case kind == 3:
		p.stop()
	case kind == 4:
		s.network.trouble(b)
	default:
		s.isolate(b)
	}
	s.playFor(lasts)
	if !s.chance(4) {
		s.network.heal()
		s.playFor(s.between(0, 4*time.Second))
	}
}

func (s *simulation) playDevices(devices int) {
	s.processor.hold()
	defer s.processor.end()
	s.model.instead = func(*queue.Op, []byte) {} // The fleet has a ledger of its own.
	v, fleet := &simDevices{s, map[*simProcess]*mqttserver.Server{}}, mqtttest.NewFleet(devices, s.seed)
	for _, b := range s.brokers {
		b.upgraded = true
		s.after(s.between(0, 300*time.Millisecond), b.start)
	}
	v.watch()
	serving, stopServing := context.WithCancel(context.Background())
	defer stopServing()
	publishing, stopPublishing := context.WithCancel(serving)
	defer stopPublishing()
	go fleet.Serve(serving, 8*time.Second, v.dial)
	s.untilNil("all devices have subscribed", fleet.Subscribed)
	go fleet.Publish(publishing, 10*devices)
	v.relocate(devices)
	for range 12 {
		s.troubleDevices()
	}
	s.calm = true
	s.network.heal()
	for _, b := range s.brokers {
		b.heal()
	}
	s.until(time.Minute, "all brokers are connected", s.settled)
	stopPublishing()
	s.untilNil("all messages are acknowledged", fleet.Finished)
	s.until(3*time.Minute, "all queues are empty", func() string { return v.queued(devices) })
	s.untilNil("all messages are released", fleet.Finished)
	summary, problems := fleet.Judge()
	s.printf("%s", summary)
	if len(problems) > 0 {
		s.fatalf("%s", strings.Join(problems, "\n"))
	}
}

// An acknowledged message is never lost, and one of QoS 2 never comes twice.
func TestSimulatedDevicesKeepThePromise(t *testing.T) {
	seeds := max(1, *simSeeds/simSeedsPerDeviceRun)
	if *simSeed != 0 {
		seeds = 1
	}
	for i := range uint64(seeds) {
		seed := cmp.Or(*simSeed, *simFirst+i)
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			brokers := 3 + 2*int(seed%4/3)
			plan := simPlan{
				name: "devices", brokers: brokers, founders: brokers, replicas: 3, groups: 2, slow: 2 * time.Millisecond,
				checkpoint: 16 << 10, keep: 1, usual: "majority", timeout: 30 * time.Second,
			}
			inBubble(t, seed, plan, func(s *simulation) { s.playDevices(4) })
		})
	}
}
