package freshness

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/internal/base"
)

// beginRound returns a proof that has a round of its own.
func beginRound(p *Prover) *Proof {
	proof := p.Begin()
	<-time.After(2 * roundGap)
	return proof
}

func vouchAll(p *Prover, round uint64) {
	for voter := range uint64(3) {
		p.Vouched(peermsg.Vouch{Boot: boot, Round: round, Voter: voter + 1})
	}
	synctest.Wait()
}

func TestAnswersCompleteNoLaterProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := newProver(t)
		first, second := beginRound(p), beginRound(p)
		vouchAll(p, 1)
		if !first.Kept(admission) || second.Kept(admission) {
			t.Errorf("BROKEN PROMISE: the two proofs are kept: %v and %v, want only the first", first.Kept(admission), second.Kept(admission))
		}
	})
}

func TestAVotersEarlierAnswerDoesNotCountForALaterRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := newProver(t)
		beginRound(p)
		second := beginRound(p)
		p.Vouched(peermsg.Vouch{Boot: boot, Round: 1, Voter: 1})
		p.Vouched(peermsg.Vouch{Boot: boot, Round: 2, Voter: 2})
		if second.Kept(admission) {
			t.Error("BROKEN PROMISE: one voter has completed a proof")
		}
	})
}

func TestARefreshCompletesNoLaterProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, refreshed := newProver(t)
		first := beginRound(p)
		<-time.After(patience) // The refresh begins.
		vouchAll(p, 1)
		second := beginRound(p)
		refreshed <- struct{}{}
		synctest.Wait()
		if !base.IsClosed(first.Done()) || base.IsClosed(second.Done()) {
			t.Error("BROKEN PROMISE: a refresh has completed a proof that began after it")
		}
	})
}

// No change waits for such a broker, so it may lack one that is no landmark.
func TestTheVotersProveNothingWithoutAnAdmission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := newProver(t)
		proof := beginRound(p)
		p.SetView(View{Applied: applied, Voters: []uint64{1, 2, 3}})
		vouchAll(p, 1)
		if base.IsClosed(proof.Done()) {
			t.Error("BROKEN PROMISE: a skipped broker has a proof without a refresh")
		}
	})
}

// absentVoters can't be reached.
type absentVoters struct{ silentVoters }

func (absentVoters) ReachesVoter(id uint64) bool { return id == 1 }

func TestNoPublishGoesAheadAfterASignOfASkip(t *testing.T) {
	for sign, give := range map[string]func(*Config){
		"a pause":     func(c *Config) { c.Pauses = func() uint32 { return 1 } },
		"a partition": func(c *Config) { c.Voters = absentVoters{} },
	} {
		synctest.Test(t, func(t *testing.T) {
			p, _ := newProver(t)
			give(&p.config)
			if got := p.Begin().Admission(); got != 0 {
				t.Errorf("after %s, a proof has the admission %d, want none", sign, got)
			}
		})
	}
}

func TestAllPublishesShareOneProofWhileARefreshIsTheOnlyHope(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := newProver(t)
		beginRound(p)
		<-time.After(patience)
		if first, second := beginRound(p), beginRound(p); first != second {
			t.Error("each publish gets a proof of its own, want one for all")
		}
	})
}
