package relocation

import "testing"

func TestTheNextStepOfACarrier(t *testing.T) {
	for _, c := range []struct {
		name  string
		phase phase
		facts facts
		want  step
	}{
		{"a single active consumer gets time to follow", awaitingConsumers, facts{hasClients: true}, wait},
		{"a slow one is expelled", awaitingConsumers, facts{hasClients: true, hasReady: true, expelIsDue: true}, expelConsumers},
		{"all have followed", awaitingConsumers, facts{expelIsDue: true}, announceReady},
		{"other consumers hold nothing up", carryingReady, facts{hasClients: true, expelIsDue: true}, announceReady},
		{"ready messages go first", carryingReady, facts{hasReady: true}, wait},
		{"unacked and delayed messages hold nothing up", carryingReady, facts{hasUnacked: true, hasDelayed: true}, announceReady},
		{"unacked messages hold their keys", carryingReady, facts{hasUnacked: true, keyed: true}, wait},
		{"delayed messages follow", carryingDelayed, facts{hasDelayed: true}, readDelayed},
		{"a pass has found none", carryingDelayed, facts{hasDelayed: true, passWasEmpty: true}, announceDelayed},
		{"the delayed messages have gone", carryingDelayed, facts{hasUnacked: true}, announceDelayed},
		{"a late delayed message is carried", draining, facts{hasDelayed: true}, readDelayed},
		{"a delayed message keeps the queue", draining, facts{hasDelayed: true, passWasEmpty: true}, wait},
		{"a requeued message keeps the queue", draining, facts{hasReady: true}, wait},
		{"an unacked message keeps the queue", draining, facts{hasUnacked: true}, wait},
		{"a consumer keeps the queue", draining, facts{hasClients: true, expelIsDue: true}, wait},
		{"nothing is left", draining, facts{keyed: true}, dropQueue},
	} {
		if got := next(c.phase, c.facts); got != c.want {
			t.Errorf("%s: got step %d, want %d", c.name, got, c.want)
		}
	}
}
