package elect

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// restart is a group of five whose brokers start again, with equal logs. The first campaign wins.
type restart struct {
	t         *testing.T
	now       time.Time
	names     []string // of the started brokers
	electors  map[string]*Elector
	states    map[string]*LocalState
	promotion *Promotion
}

func newRestart(t *testing.T) *restart {
	return &restart{t: t, now: start, electors: map[string]*Elector{}, states: map[string]*LocalState{}}
}

// startUpTo starts brokers until n of them run. They don't know the ack quorums yet.
func (r *restart) startUpTo(n int) {
	for len(r.names) < n {
		name := fmt.Sprint("b", len(r.names)+1)
		e, err := New(Config{
			Group: 7, Self: name, Voters: []string{"b1", "b2", "b3", "b4", "b5"}, Jitter: func() float64 { return 0 }, BalanceLimiter: new(BalanceLimiter),
		}, r.now)
		if err != nil {
			r.t.Fatal(err)
		}
		for _, other := range r.names {
			e.PeerUp(r.now, other)
			r.electors[other].PeerUp(r.now, name)
		}
		r.names, r.electors[name] = append(r.names, name), e
		r.states[name] = &LocalState{Term: 1, Last: entry.Position{Term: 1, Index: 100}, SmallestQuorum: 2, QuorumAssumed: true}
	}
}

func (r *restart) learn(quorum int, names ...string) {
	for _, name := range names {
		r.states[name].SmallestQuorum, r.states[name].QuorumAssumed = quorum, false
	}
}

// pass lets the time pass, or less of it if a broker is promoted.
func (r *restart) pass(d time.Duration) {
	for end := r.now.Add(d); r.now.Before(end) && r.promotion == nil; r.now = r.now.Add(10 * millisecond) {
		for _, name := range r.names {
			e := r.electors[name]
			e.SetState(r.now, *r.states[name])
			e.Tick(r.now)
			for _, a := range e.Actions(nil) {
				r.perform(name, a)
			}
		}
	}
}

func (r *restart) perform(name string, a Action) {
	state := r.states[name]
	leads := func(other string) bool { return r.states[other].Role == Leader }
	switch {
	case a.Kind == Send && r.electors[a.To] != nil:
		r.electors[a.To].Receive(r.now, name, a.Message)
	case a.Kind == Fence:
		state.Fence = a.Term
	case a.Kind == Campaign && !slices.ContainsFunc(r.names, leads):
		state.Role, state.Leader, state.Term = Leader, name, max(a.Term, state.Term+1)
	case a.Kind == Promoted && a.Promotion.To == name:
		r.promotion = a.Promotion
	}
}

func (r *restart) expect(within time.Duration, clean bool) {
	r.t.Helper()
	r.pass(within)
	if r.promotion == nil || r.promotion.Clean != clean {
		r.t.Errorf("the promotion is %+v, want one within %v that is clean: %t", r.promotion, within, clean)
	}
}

func TestAnAssumedQuorumEndsWhenTheBrokersLearnTheRealOne(t *testing.T) {
	r := newRestart(t)
	r.startUpTo(3)
	r.pass(2 * time.Second)
	r.learn(0, r.names...)
	r.expect(time.Second, true)
}

func TestTheWaitForFencesBeginsWithTheMajority(t *testing.T) {
	r := newRestart(t)
	r.startUpTo(2)
	r.pass(time.Minute)
	r.startUpTo(3)
	r.learn(2, r.names...)
	r.pass(3 * time.Second)
	r.startUpTo(5)
	r.expect(2*time.Second, true)
}

func TestThreeOfFiveBrokersPromoteUncleanlyIfOneKnowsOfAQuorumOfTwo(t *testing.T) {
	r := newRestart(t)
	r.startUpTo(3)
	r.pass(2 * time.Second)
	r.learn(2, "b3")
	r.pass(100 * millisecond)
	r.learn(0, "b1", "b2")
	r.expect(10*time.Second, false)
}
