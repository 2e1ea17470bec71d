package freshness

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
)

// distantVoters vouch, each after its own delay.
type distantVoters struct {
	silentVoters
	prover *Prover

	mu        sync.Mutex
	delays    map[uint64]time.Duration
	questions int
}

func (v *distantVoters) AskToVouch(id uint64, answer peermsg.Vouch) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.questions++
	answer.Voter = id
	time.AfterFunc(v.delays[id], func() { v.prover.Vouched(answer) })
}

// prove returns the time and the questions of some proofs, one after the other.
func (v *distantVoters) prove(proofs int, delays map[uint64]time.Duration) (took time.Duration, questions int) {
	v.mu.Lock()
	v.delays, v.questions = delays, 0
	v.mu.Unlock()
	began := time.Now()
	for range proofs {
		<-v.prover.Begin().Done()
	}
	synctest.Wait()
	v.mu.Lock()
	defer v.mu.Unlock()
	return time.Since(began), v.questions
}

func TestAProofAsksOnlyTheQuickestMajority(t *testing.T) {
	const near, far, frozen = time.Millisecond, 3 * time.Millisecond, time.Hour
	synctest.Test(t, func(t *testing.T) {
		p, _ := newProver(t)
		voters := &distantVoters{prover: p}
		p.config.Voters = voters
		for _, step := range []struct {
			name              string
			second, third     time.Duration
			proofs, questions int
			took              time.Duration
		}{
			{"the first proof", near, far, 1, 3, near},
			{"later ones", near, far, 10, 20, 10 * near},
			{"the quick voter freezes", frozen, far, 1, 3, quickPatience + far},
			{"it stays frozen", frozen, far, 10, 20, 10 * far},
			{"it returns unnoticed", near, far, compareEvery - 23, 2 * (compareEvery - 23), (compareEvery - 23) * far},
			{"all are compared", near, far, 10, 21, 10 * near},
		} {
			took, questions := voters.prove(step.proofs, map[uint64]time.Duration{2: step.second, 3: step.third})
			if took != step.took || questions != step.questions {
				t.Errorf("%s: %v and %d questions, want %v and %d", step.name, took, questions, step.took, step.questions)
			}
		}
	})
}
