package routing

import "testing"

type arrivingPeer struct {
	arrived, read uint64
}

func (arrivingPeer) Traffic() (received, sent uint64)   { return 0, 0 }
func (p arrivingPeer) Arrivals() (arrived, read uint64) { return p.arrived, p.read }

func TestARefreshCoversOnlyInputThatArrivedBeforeIt(t *testing.T) {
	var r refresh
	begun := 0
	for _, step := range []struct {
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
		if r.missesInput(arrivingPeer{arrived: step.arrived, read: step.read}) {
			begun++
		}
		if begun != step.want {
			t.Fatalf("after %s, %d refreshes have begun, want %d", step.what, begun, step.want)
		}
	}
}

func TestAProofThatAPublishHasOvertakenCoversNoLaterInput(t *testing.T) {
	r := refresh{wentAhead: true, arrived: 100}
	if !r.missesInput(arrivingPeer{arrived: 200, read: 200}) {
		t.Error("BROKEN PROMISE: a proof covers input that has arrived after it began")
	}
}
