package broker

import (
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// start begins a process.
func (b *simBroker) start() {
	s := b.s
	if b.process != nil {
		return
	}
	if b.members != nil && !slices.Contains(placement.NewLayout(placement.LayoutConfig{Self: b.name}, b.members, 0).Names(), b.name) {
		b.anew()
	}
	if b.joins && b.members == nil {
		b.join()
		return
	}
	s.next++
	p := &simProcess{
		s: s, of: b, epoch: s.next, incarnation: uint64(b.incarnation), started: s.now,
		groups: make(map[entry.GroupID]*queuegroup.Group), bodies: make(map[entry.GroupID]*simBodies),
		files: make(map[chan error]struct{}), up: make(map[string]bool), heard: make(map[string]uint64), last: make(map[string]time.Duration),
	}
	b.process = p
	b.disk.open()
	s.tell("start %s", b.name)
	if err := p.open(); err != nil {
		s.fatalf("%s does not start: %v", b.name, err)
	}
	p.every(raftgroup.TickInterval, func() {
		for _, w := range p.broker.gateways.All() {
			w.Tick()
		}
	})
	p.every(elect.BeatInterval, p.broker.cluster.Tick)
	if !p.broker.cluster.Alone() {
		p.every(simHelloInterval, p.backbone.hello)
	}
	for _, l := range p.loops {
		p.run(l)
	}
	p.beside()
	p.rouse()
}

// run starts a loop's ticks.
func (p *simProcess) run(l *simLoop) {
	l.Wake()
	p.every(raftgroup.TickInterval, func() {
		if l.Quiescent() && !p.s.chance(4) {
			if l.Name() != "volatile" { // The in-memory group is not worth counting.
				p.s.counts.quiescent++
			}
		} else if !l.ended {
			l.Tick()
			l.Wake()
		}
	})
}

// upgrade makes a broker able to read the newer data formats. Once all brokers can read them, the
// cluster writes those formats.
func (b *simBroker) upgrade() {
	b.upgraded = true
	b.s.tell("upgrade %s", b.name)
	if b.process != nil {
		b.process.handle(b.process.broker.metadata.Announce)
	}
}

// asReleased rewrites an outgoing message in the format of the previous release, unless this broker
// was upgraded.
func (b *simBroker) asReleased(c backbone.Class, payload []byte) []byte {
	if b.upgraded || c != backbone.Gateway || payload[0] != gateway.ToGateway || !peermsg.Is(payload[1:]) {
		return payload
	}
	m, err := peermsg.Parse(payload[1:])
	if err != nil {
		b.s.fatalf("%s sent the unparsable message %q: %v", b.name, payload, err)
	}
	a, isApplied := m.(peermsg.Applied)
	if !isApplied {
		return payload
	}
	a.FormatLevel = topology.LowestLevel
	return peermsg.Append([]byte{gateway.ToGateway}, a)
}

// beside starts the broker's background goroutines.
func (p *simProcess) beside() {
	b := p.broker
	b.life.Run(b.deadLetters.Run)
	b.life.Spawn(b.member.Follow)
	if p.s.shovels != nil {
		b.links = p.s.shovels.startEngine(p)
	}
	b.life.Spawn(func() { b.member.WatchRemoval(p.askOthers) })
	b.life.Spawn(func() {
		if b.awaitReady(b.life.Context()) != nil {
			return // The process has died or is stopping.
		}
		p.s.now = time.Since(simStart)
		if p.dead || p.stopping {
			return
		}
		p.s.tell("%s serves", p.of.name)
		p.ready = true
		if p.s.populated {
			p.handle(p.populate)
		}
	})
}

// crash ends the process as kill -9 or a power failure does.
func (b *simBroker) crash() {
	p := b.process
	if p == nil {
		return
	}
	b.s.tell("crash %s", b.name)
	b.s.counts.crashes++
	b.end()
}

// end ends the process and notifies the brokers that can detect the exit.
func (b *simBroker) end() {
	s, p := b.s, b.process
	p.die()
	b.process = nil
	b.disturbed = s.now
	for _, c := range s.clients {
		if c.on() == p {
			c.died()
		}
	}
	s.clients = slices.DeleteFunc(s.clients, func(c simClient) bool { return c.on() == p })
	for _, other := range s.brokers {
		q := other.process
		if q == nil || s.network.cut[[2]string{b.name, other.name}] {
			continue // The other broker is down, or detects the exit only by a timeout.
		}
		q.loses(p)
	}
	if s.calm {
		s.after(100*time.Millisecond, b.start)
	} else {
		s.after(s.between(50*time.Millisecond, s.between(100*time.Millisecond, 5*time.Second)), b.start)
	}
}

// loses notifies p that its connections to another process broke.
func (p *simProcess) loses(other *simProcess) {
	p.later(p.s.between(time.Millisecond, 30*time.Millisecond), func() {
		if name := other.of.name; p.heard[name] == other.epoch && p.up[name] {
			p.backbone.down(name, "the route is lost")
		}
	})
}

// pause simulates SIGSTOP, followed by SIGCONT after d.
func (p *simProcess) pause(d time.Duration) {
	p.s.tell("pause %s for %v", p.of.name, d)
	p.s.counts.pauses++
	p.paused, p.since = true, p.s.now
	p.s.paused = p.s.now + d
	p.of.disturbed = p.s.now
	p.s.after(d, func() { p.resume(d) })
}

func (p *simProcess) resume(d time.Duration) {
	if p.dead || !p.paused {
		return
	}
	p.s.tell("resume %s", p.of.name)
	p.paused, p.went = false, p.s.now
	p.pausedFor += d
	p.of.disturbed = p.s.now
	stalled, unsent := p.stalled, p.unsent
	p.stalled, p.unsent = nil, nil
	for _, send := range unsent {
		send()
	}
	// The time of the pause must not count as time in which the peers were silent.
	for name := range p.last {
		p.last[name] += d
	}
	for _, key := range p.backbone.keys {
		p.backbone.out[key].progress += d
	}
	for i, do := range stalled {
		p.later(time.Duration(i)*time.Microsecond, do)
	}
}

// die stops all of the process's activity.
func (p *simProcess) die() {
	_, _, unclean := p.broker.cluster.Promotions.Recent()
	p.s.counts.unclean += int(unclean)
	p.dead = true
	p.of.disk.crash()
	for done := range p.files {
		done <- errSimDead
	}
	clear(p.files)
	p.broker.life.Cancel()
	p.closeStreams()
	for _, l := range p.loops {
		l.Abandon()
	}
}

// stopTime bounds a planned stop.
const stopTime = 4 * time.Second

// stop simulates a planned stop. It hands over leadership, closes the clients, and waits for their
// submissions to complete.
func (p *simProcess) stop() {
	s, b := p.s, p.broker
	s.tell("stop %s", p.of.name)
	s.counts.stops++
	p.stopping = true
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), stopTime)
		defer cancel()
		context.AfterFunc(b.life.Context(), cancel)
		b.cluster.Elections.HandOver(ctx)
		if p.dead {
			return // The process was killed meanwhile.
		}
		p.leave()
		if err := b.stop(ctx); err != nil && b.life.Failure() == nil && !p.dead && !p.of.disk.broken {
			s.t.Errorf("stop of %s: %v", p.of.name, err)
		}
		s.now = time.Since(simStart)
		if !p.dead {
			s.tell("stopped %s", p.of.name)
			p.of.end()
		}
	}()
}

// leave closes the clients.
func (p *simProcess) leave() {
	p.s.now = time.Since(simStart)
	for _, c := range slices.Clone(p.s.clients) {
		if c.on() == p {
			c.close()
		}
	}
}

// heal ends a broker's disk faults and its pause, and restarts the broker if it is down.
func (b *simBroker) heal() {
	b.disk.stalled = 0
	if p := b.process; p != nil {
		if p.paused {
			p.resume(b.s.now - p.since)
		}
		if b.disk.broken {
			b.crash()
		}
	}
	b.s.after(100*time.Millisecond, b.start)
}
