package backbone

import (
	"testing"
	"time"
)

func TestHellosDeterminePeerLiveness(t *testing.T) {
	const silence = time.Second
	type step struct {
		name string
		do   func(p *peer, at func(ms int) time.Time) change
		want change
	}
	hello := func(ms int, epoch uint64, hearsUs bool) func(*peer, func(int) time.Time) change {
		return func(p *peer, at func(int) time.Time) change { return p.hello(at(ms), epoch, 1, hearsUs) }
	}
	tick := func(ms int, late time.Duration) func(*peer, func(int) time.Time) change {
		return func(p *peer, at func(int) time.Time) change { return p.tick(at(ms), late, silence) }
	}
	cases := map[string][]step{
		"a peer is up only if both directions work": {
			{"the peer does not hear us", hello(0, 7, false), change{answer: true}},
			{"the peer hears us", hello(100, 7, true), change{up: true, answer: true}},
			{"the peer still hears us", hello(200, 7, true), change{}},
			{"the peer no longer hears us", hello(300, 7, false), change{down: true, answer: true}},
			{"the peer hears us again", hello(400, 7, true), change{up: true, answer: true}},
		},
		"a silent peer goes down": {
			{"up", hello(0, 7, true), change{up: true, answer: true}},
			{"silence at the limit", tick(1000, 0), change{}},
			{"silence beyond the limit", tick(1001, 0), change{down: true}},
			{"down is reported only once", tick(2000, 0), change{}},
			{"up", hello(2100, 7, true), change{up: true, answer: true}},
		},
		"a local pause does not count as silence": {
			{"up", hello(0, 7, true), change{up: true, answer: true}},
			{"this process was paused", tick(60_000, 59_500*time.Millisecond), change{}},
			{"the peer stays silent", tick(60_600, 0), change{down: true}},
		},
		"a restart is a new epoch": {
			{"up", hello(0, 7, true), change{up: true, answer: true}},
			{"the new epoch does not hear us yet", hello(100, 8, false), change{answer: true}},
			{"the new epoch hears us", hello(110, 8, true), change{down: true, up: true, answer: true}},
			{"a late hello from the old epoch", hello(120, 7, true), change{}},
			{"the old epoch is accepted after retireFor", hello(120+5001, 7, true), change{down: true, up: true, answer: true}},
		},
		"a peer announces its stop": {
			{"up", hello(0, 7, true), change{up: true, answer: true}},
			{"a leave message from another epoch", func(p *peer, at func(int) time.Time) change { return p.leave(at(50), 6) }, change{}},
			{"a leave message from the current epoch", func(p *peer, at func(int) time.Time) change { return p.leave(at(50), 7) }, change{down: true}},
			{"a late hello", hello(60, 7, true), change{}},
		},
		"an unreachable peer": {
			{"unreachable before it is up", func(p *peer, at func(int) time.Time) change { return p.unreachable() }, change{}},
			{"up", hello(0, 7, true), change{up: true, answer: true}},
			{"unreachable while it is up", func(p *peer, at func(int) time.Time) change { return p.unreachable() }, change{down: true}},
			{"the same epoch comes back", hello(60, 7, true), change{up: true, answer: true}},
		},
	}
	for name, steps := range cases {
		t.Run(name, func(t *testing.T) {
			start := time.Unix(1000, 0)
			var p peer
			for _, s := range steps {
				got := s.do(&p, func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) })
				if got != s.want {
					t.Fatalf("%s: got %+v, want %+v", s.name, got, s.want)
				}
			}
		})
	}
}

func TestHeardEpochFollowsTheLivePeer(t *testing.T) {
	now := time.Unix(1000, 0)
	var p peer
	if p.heardEpoch() != 0 {
		t.Error("heardEpoch is not 0 before any hello")
	}
	p.hello(now, 7, 1, false)
	if p.heardEpoch() != 7 {
		t.Error("heardEpoch is not 7, the epoch of the first hello")
	}
	p.hello(now, 7, 1, true)
	p.hello(now, 8, 1, false)
	if p.heardEpoch() != 7 {
		t.Error("heardEpoch changed although epoch 7 is still up")
	}
	p.tick(now.Add(2*time.Second), 0, time.Second)
	if p.heardEpoch() != 0 {
		t.Error("heardEpoch is not 0 after the peer fell silent")
	}
}
