package cluster

import (
	"context"
	"testing"
)

func TestAllBrokersStart(t *testing.T) {
	const index = 7
	type peer struct {
		applied uint64
		phase   Phase
	}
	for name, c := range map[string]struct {
		peers    map[string]peer
		patience bool
		want     bool
	}{
		"all have said so":             {map[string]peer{"b": {7, PhaseStarts}, "c": {8, PhaseStarts}}, true, true},
		"one serves":                   {map[string]peer{"b": {7, PhaseStarts}, "c": {3, PhaseServes}}, true, false},
		"one can't be reached":         {map[string]peer{"b": {7, PhaseStarts}}, false, false},
		"one may serve by now":         {map[string]peer{"b": {6, PhaseStarts}}, false, false},
		"one is of an earlier release": {map[string]peer{"b": {7, PhaseUnknown}}, false, false},
		"none can be reached":          {nil, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if !c.patience {
				cancel()
			}
			a := newAppliedIndexes()
			for name, p := range c.peers {
				a.set(name, p.applied, p.applied, p.phase)
			}
			if got := a.allRestarting(ctx, index, []string{"b", "c"}); got != c.want {
				t.Errorf("allRestarting = %v, want %v", got, c.want)
			}
		})
	}
}

func TestABrokerThatLeftHasToSayAgainThatItStarts(t *testing.T) {
	a := newAppliedIndexes()
	a.set("b", 7, 7, PhaseServes)
	a.peerLost("b")
	a.set("b", 3, 3, PhaseStarts)
	answered := make(chan bool)
	go func() { answered <- a.allRestarting(t.Context(), 7, []string{"b"}) }()
	a.set("b", 7, 7, PhaseStarts)
	if !<-answered {
		t.Error("allRestarting used the phase from before the broker left")
	}
}

// Two brokers start while the third can't be reached: it may have clients.
func TestABrokerThatWasNotMetMayServe(t *testing.T) {
	n := startNetwork(t, "a", "b", "c")
	n["a"].meet("b")
	n["a"].applied.set("b", 7, 7, PhaseStarts)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if n["a"].AllRestarting(ctx, 7) {
		t.Error("AllRestarting = true before c announced its phase")
	}
	n["a"].applied.set("c", 7, 7, PhaseStarts)
	if !n["a"].AllRestarting(ctx, 7) {
		t.Error("AllRestarting = false although b and c announced that they are starting")
	}
}
