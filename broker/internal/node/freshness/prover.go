package freshness

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
)

// A proof shows that this broker has all answered changes of the topology. If this broker applies a change too slowly,
// the change skips it, which ends its admission. So a proof asks the voters to vouch that there was no skip. If they
// don't, a refresh completes the proof: it gets the latest changes from the topology's leader. See doc.go.

const (
	// roundGap is how long a new round waits after the start of a round that is still incomplete. Without a gap,
	// each publish would cost a round of packets. The alternative, to wait for the earlier round's end, would delay
	// a publish by half a round trip on average.
	roundGap = time.Millisecond
	// patience is how long a proof waits for the voters. A question may have been lost, so a refresh then takes over.
	patience = 500 * time.Millisecond
	// A round asks only the majority that was quickest the last time. The other voters are asked too if it lasts for
	// quickPatience. So a voter's failure delays a proof by that time. Every compareEvery-th round asks all voters.
	quickPatience = 10 * time.Millisecond
	compareEvery  = 64
)

// Voters reaches the topology's voters by their raft ids. cluster.Voters implements it.
type Voters interface {
	ReachesVoter(id uint64) bool
	// AskToVouch may call Prover.Vouched before it returns.
	AskToVouch(id uint64, question peermsg.Vouch)
}

// Config holds a Prover's dependencies. Its functions must not block.
type Config struct {
	Context context.Context
	Spawn   func(func()) bool
	Boot    uint64 // identifies this process
	Voters  Voters
	// Pauses returns how often this process has noticed that it was paused.
	Pauses func() uint32
	// BeginRefresh returns a channel that is closed once the topology has all changes committed before the call.
	BeginRefresh func() <-chan struct{}
	// Admission returns the token of this process's admission in the applied topology, or 0 if it has none. The
	// token is a number that differs for each admission.
	Admission func() uint64
	// SeekAdmission asks for an admission in the background.
	SeekAdmission func()
}

// View holds what a Prover needs to know of the local topology: the applied index, and the voters and this process's
// admission at that index.
type View struct {
	Applied   uint64
	Voters    []uint64
	Admission uint64
}

// Prover makes the proofs of one broker. For each proof it asks the voters once, which is called a round.
// Rounds are numbered, and may overlap. A Prover is safe for concurrent use.
//
// A proof passes three stages:
//
//  1. It is mu.next. Begin creates it, and returns it to all callers until its round begins. A later caller needs a
//     new proof, because the voters may have answered before a change that this caller must see.
//  2. It is in mu.asked. The goroutine run has begun its round, and asks the voters.
//  3. It is complete, because a majority has vouched (Vouched), or because a refresh has ended (endRefresh).
//
// The flag mu.doubts switches from the voters to a refresh, until the next proof is complete. It is set if a voter has
// a landmark that this broker has not applied, if this broker has no admission, or if the oldest round has lasted for
// "patience".
type Prover struct {
	config Config
	wake   chan struct{}
	start  sync.Once
	// timer wakes run at the next deadline. It is set and stopped under mu.
	timer *time.Timer

	mu struct {
		sync.Mutex
		view    View
		next    *Proof            // shared by all callers until its round begins
		asked   []*Proof          // the incomplete rounds, oldest first
		round   uint64            // the number of the latest round that has begun
		vouched map[uint64]uint64 // by voter, the latest round for which it has vouched
		// quick is the majority that a round asks, or nil if it asks all voters. In that case the first majority for a
		// round from comparedFrom on becomes quick.
		quick        []uint64
		comparedFrom uint64
		// doubts is set when the voters have failed to complete a proof. A refresh must then complete it.
		doubts bool
		pauses uint32 // the result of Config.Pauses when the latest complete proof was created
	}
}

// New returns a Prover, which costs nothing until its first proof.
func New(c Config) *Prover {
	p := &Prover{config: c, wake: make(chan struct{}, 1), timer: time.NewTimer(patience)}
	p.timer.Stop()
	p.mu.vouched = make(map[uint64]uint64)
	return p
}

// SetView must be called after the topology has applied entries. A late call is safe, but may cause a needless refresh.
func (p *Prover) SetView(v View) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.view = v
}

// Begin returns a proof that covers all changes that were answered before the call.
func (p *Prover) Begin() *Proof {
	p.start.Do(func() { p.config.Spawn(p.run) })
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.next == nil {
		next := &Proof{done: make(chan struct{}), pauses: p.config.Pauses()}
		if !p.suspectsSkip(next.pauses) {
			next.admission = p.mu.view.Admission
		}
		p.mu.next = next
		p.signal()
	}
	return p.mu.next
}

// suspectsSkip reports whether this broker has probably been skipped: the voters have failed to vouch, the process was
// paused since the last proof, or no majority is reachable.
//
// A proof with an admission lets a publish be routed at once, but after a skip that publish may fail. So a new proof
// then gets no admission, and the publish waits for the proof before it is routed. A wrong guess is safe: before a
// confirm, Proof.Kept checks that the admission has lasted. REQUIRES: mu held.
func (p *Prover) suspectsSkip(pauses uint32) bool {
	return p.mu.doubts || pauses != p.mu.pauses || !p.isMajority(p.config.Voters.ReachesVoter)
}

// Vouched takes a voter's answer. The voter vouches if this broker is admitted and has applied the voter's last
// landmark. That also counts for all earlier rounds, because the voter has answered after they began. If the voter
// doesn't vouch, a refresh begins.
//
// For example, the voters are A, B and C, and the rounds 7 and 8 are incomplete. A vouches for round 8, and then B for
// round 7. That makes a majority for round 7, whose proof is complete. Round 8 still needs B or C.
func (p *Prover) Vouched(answer peermsg.Vouch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Ignore an answer that is meant for an earlier process of this broker, or that no proof waits for.
	if answer.Boot != p.config.Boot || len(p.mu.asked) == 0 {
		return
	}
	if answer.Landmark > p.mu.view.Applied || p.mu.view.Admission == 0 {
		p.mu.doubts = true
		p.signal()
		return
	}
	p.mu.vouched[answer.Voter] = max(p.mu.vouched[answer.Voter], answer.Round)
	hasVouched := func(id uint64) bool { return p.mu.vouched[id] >= answer.Round }
	if !p.isMajority(hasVouched) {
		return
	}
	if p.mu.quick == nil && answer.Round >= p.mu.comparedFrom {
		p.mu.quick = slices.DeleteFunc(slices.Clone(p.mu.view.Voters), func(id uint64) bool { return !hasVouched(id) })
	}
	p.complete(answer.Round, p.mu.view.Admission)
}

// isMajority reports whether a condition holds for most voters. REQUIRES: mu held.
func (p *Prover) isMajority(holds func(id uint64) bool) bool {
	count := 0
	for _, id := range p.mu.view.Voters {
		if holds(id) {
			count++
		}
	}
	return count > len(p.mu.view.Voters)/2
}

// complete ends the proofs up to a round, and records in each the admission that this broker has now. REQUIRES: mu
// held.
func (p *Prover) complete(round, admission uint64) {
	for len(p.mu.asked) > 0 && p.mu.asked[0].round <= round {
		proof := p.mu.asked[0]
		p.mu.asked = p.mu.asked[1:]
		p.mu.doubts, p.mu.pauses = false, proof.pauses
		proof.kept = admission
		close(proof.done)
	}
	if len(p.mu.asked) > 0 {
		return
	}
	p.timer.Stop()
	// No round is incomplete any more, so the waiting proof need not wait for the end of roundGap.
	if p.mu.next != nil {
		p.signal()
	}
}

// signal wakes the goroutine that executes run.
func (p *Prover) signal() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// refresh is a refresh that is under way. The zero value stands for none.
type refresh struct {
	done <-chan struct{}
	// covered is the last round that began before the refresh. The refresh completes no later round, whose callers may
	// need a change that was committed after the refresh began.
	covered uint64
}

func (r refresh) isRunning() bool { return r.done != nil }

// run asks the voters and begins refreshes, until the broker stops.
func (p *Prover) run() {
	defer p.timer.Stop()
	var current refresh
	for {
		now := time.Now()
		p.ask(p.turnToOthers(now))
		round, voters := p.beginRound(now, current)
		p.ask(round, voters)
		if p.needsRefresh(now) && !current.isRunning() {
			current = refresh{done: p.config.BeginRefresh(), covered: round}
		}
		p.setTimer(now)
		select {
		case <-p.wake:
		case <-p.timer.C:
		case <-current.done:
			p.endRefresh(current.covered)
			current = refresh{}
		case <-p.config.Context.Done():
			return
		}
	}
}

func (p *Prover) ask(round uint64, voters []uint64) {
	for _, id := range voters {
		p.config.Voters.AskToVouch(id, peermsg.Vouch{Boot: p.config.Boot, Round: round})
	}
}

// turnToOthers returns the latest round, and the voters that it has left out, if the quick ones are late. Their answers
// count for the earlier rounds too.
func (p *Prover) turnToOthers(now time.Time) (round uint64, others []uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.quick == nil || len(p.mu.asked) == 0 || now.Sub(p.mu.asked[0].began) < quickPatience {
		return p.mu.round, nil
	}
	others = slices.DeleteFunc(slices.Clone(p.mu.view.Voters), func(id uint64) bool { return slices.Contains(p.mu.quick, id) })
	p.mu.quick, p.mu.comparedFrom = nil, p.mu.round
	return p.mu.round, others
}

// beginRound begins the round of the waiting proof, if there is one and it may begin. It returns the number of the
// latest round, and the voters to ask now.
func (p *Prover) beginRound(now time.Time, current refresh) (round uint64, voters []uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := p.mu.next
	if next == nil || !p.mayBeginRound(now, current) {
		return p.mu.round, nil
	}
	p.mu.round++
	next.round, next.began = p.mu.round, now
	p.mu.next, p.mu.asked = nil, append(p.mu.asked, next)
	if p.mu.view.Admission == 0 {
		// No voter can vouch for a broker without an admission, so ask none: a refresh will complete this proof. That
		// also spares the voters of an earlier release a question that they don't know.
		p.mu.quick = nil
		return p.mu.round, nil
	}
	if p.mu.round%compareEvery == 0 {
		p.mu.quick, p.mu.comparedFrom = nil, p.mu.round
	}
	if p.mu.quick == nil {
		return p.mu.round, p.mu.view.Voters
	}
	return p.mu.round, p.mu.quick
}

// mayBeginRound reports whether the incomplete rounds allow another. REQUIRES: mu held.
func (p *Prover) mayBeginRound(now time.Time, current refresh) bool {
	if p.mu.doubts && current.isRunning() {
		return false // Otherwise the rounds of a partitioned broker, which gets no answers, would pile up.
	}
	asked := p.mu.asked
	return len(asked) == 0 || now.Sub(asked[len(asked)-1].began) >= roundGap
}

// needsRefresh reports whether the voters have failed to complete the oldest proof. It sets mu.doubts if this
// broker has no admission, or if that proof has waited for longer than patience.
func (p *Prover) needsRefresh(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.asked) > 0 && (p.mu.view.Admission == 0 || now.Sub(p.mu.asked[0].began) >= patience) {
		p.mu.doubts = true
	}
	return p.mu.doubts
}

// setTimer makes run wake up when roundGap, quickPatience or patience ends.
func (p *Prover) setTimer(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch asked := p.mu.asked; {
	case len(asked) == 0 || p.mu.doubts:
	case p.mu.next != nil:
		p.timer.Reset(asked[len(asked)-1].began.Add(roundGap).Sub(now))
	case p.mu.quick != nil:
		p.timer.Reset(asked[0].began.Add(quickPatience).Sub(now))
	default:
		p.timer.Reset(asked[0].began.Add(patience).Sub(now))
	}
}

// endRefresh completes the rounds that began before the refresh. It reads the admission from the topology and not from
// the view: the refresh may have applied a skip that SetView has not reported yet.
func (p *Prover) endRefresh(covered uint64) {
	admission := p.config.Admission()
	if admission == 0 {
		p.config.SeekAdmission()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.complete(covered, admission)
}
