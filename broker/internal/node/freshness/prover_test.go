package freshness

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/internal/base"
)

const boot, admission, applied = 7, 8, 100

// silentVoters leaves the answers to the test.
type silentVoters struct{}

func (silentVoters) ReachesVoter(uint64) bool         { return true }
func (silentVoters) AskToVouch(uint64, peermsg.Vouch) {}

// newProver returns the prover of an admitted broker. A refresh ends with the channel, and finds the broker skipped.
func newProver(t *testing.T) (p *Prover, refreshed chan struct{}) {
	refreshed = make(chan struct{})
	p = New(Config{
		Context: t.Context(), Boot: boot, Voters: silentVoters{},
		Spawn: func(f func()) bool {
			go f()
			return true
		},
		Pauses:        func() uint32 { return 0 },
		BeginRefresh:  func() <-chan struct{} { return refreshed },
		Admission:     func() uint64 { return 0 },
		SeekAdmission: func() {},
	})
	p.SetView(View{Applied: applied, Voters: []uint64{1, 2, 3}, Admission: admission})
	return p, refreshed
}

func TestOnlyAMajorityThatKnowsNoLaterLandmarkKeepsAnAdmission(t *testing.T) {
	for name, c := range map[string]struct {
		second peermsg.Vouch
		isKept bool
	}{
		"another voter":      {peermsg.Vouch{Boot: boot, Round: 2, Voter: 2, Landmark: applied}, true},
		"a later landmark":   {peermsg.Vouch{Boot: boot, Round: 2, Voter: 2, Landmark: applied + 1}, false},
		"the same voter":     {peermsg.Vouch{Boot: boot, Round: 2, Voter: 1}, false},
		"no voter":           {peermsg.Vouch{Boot: boot, Round: 2, Voter: 4}, false},
		"an earlier round":   {peermsg.Vouch{Boot: boot, Round: 1, Voter: 2}, false},
		"an earlier process": {peermsg.Vouch{Boot: boot - 1, Round: 2, Voter: 2}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, refreshed := newProver(t)
				p.Begin()
				<-time.After(roundGap)
				proof := p.Begin()
				synctest.Wait()
				p.Vouched(peermsg.Vouch{Boot: boot, Round: 2, Voter: 1})
				p.Vouched(c.second)
				close(refreshed)
				<-proof.Done()
				if proof.Admission() != admission || proof.Kept(admission) != c.isKept {
					t.Errorf("the admission %d is kept: %v, want %d and %v", proof.Admission(), proof.Kept(admission), admission, c.isKept)
				}
			})
		})
	}
}

func TestNoPublishGoesAheadWhileTheVotersAreSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := newProver(t)
		first := p.Begin()
		<-time.After(time.Hour)
		if base.IsClosed(first.Done()) || p.Begin().Admission() != 0 {
			t.Error("a proof has ended without an answer, or the next one lets a publish go ahead")
		}
	})
}
