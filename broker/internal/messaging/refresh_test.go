package messaging

import "testing"

type countedRefreshes struct {
	Metadata
	begun int
}

func (m *countedRefreshes) BeginRefresh() <-chan struct{} {
	m.begun++
	return make(chan struct{})
}

type arrivingPeer struct {
	textPeer
	arrived, read uint64
}

func (p arrivingPeer) Arrivals() (arrived, read uint64) { return p.arrived, p.read }

func TestARefreshCoversOnlyInputThatArrivedBeforeIt(t *testing.T) {
	var r refresh
	var m countedRefreshes
	for i, step := range []struct {
		what          string
		arrived, read uint64
		want          int
	}{
		{"the first input", 100, 40, 1},
		{"input that was waiting", 150, 100, 1},
		{"one byte that came after the refresh", 150, 101, 2},
		{"input that the system doesn't count", 0, 0, 3},
		{"more of that", 0, 0, 4},
	} {
		r.cover(uint64(i), arrivingPeer{arrived: step.arrived, read: step.read}, &m)
		if m.begun != step.want {
			t.Fatalf("after %s, %d refreshes have begun, want %d", step.what, m.begun, step.want)
		}
	}
}
