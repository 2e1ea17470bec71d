package raftgroup

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/pulse"
)

// TickInterval is how often a loop ticks. Ticks drive raft, the elector and timeouts.
const TickInterval = 50 * time.Millisecond

var (
	// ErrStopping is returned for requests while the broker stops.
	ErrStopping = errors.New("broker: stopping")
	// ErrNotLeader is returned for submissions to a group that this broker no longer leads. The
	// gateway retries them with the next leader.
	ErrNotLeader = errors.New("broker: not the leader of the group")
	// ErrPublishTimeout is returned for a submission that was not confirmed in time.
	ErrPublishTimeout = errors.New("broker: not confirmed in time")
)

// Config configures a Loop.
type Config struct {
	// Name identifies the group in logs and errors.
	Name   string
	Logger *slog.Logger
	// OnFailure is called once with the error that ended the group. It is not called
	// when the loop is stopped.
	OnFailure func(error)

	// Clustered is true if another broker can be elected without this broker's knowledge.
	Clustered bool
	// InDoubt reports whether the group may have been recovered without this broker. Its majority then proves nothing, so
	// the leader neither proposes nor delivers. The loop must be roused when the doubt ends. InDoubt may be nil.
	InDoubt func() bool
	// ReadLease is how long a confirmed ReadIndex round lets the leader answer without another round; 0
	// for no lease. It must be the same on all of the group's brokers: see read_lease.go.
	ReadLease time.Duration
	// AckLinger is how long a batch that holds only acks waits for more submissions. It is 0 if
	// entries need no fsync.
	AckLinger time.Duration
	// CommitDelay is the minimum time between two entries, unless many submissions are pending.
	CommitDelay time.Duration
	// ConfirmTimeout is how long a committed submission may wait for its ack quorum; 0
	// for no limit.
	ConfirmTimeout time.Duration

	// Now and AfterFunc default to those of package time. A simulation supplies its own.
	Now       func() time.Time
	AfterFunc func(time.Duration, func()) (stop func() bool)
}

// Loop is the goroutine that owns a group: its consensus, its state machine and the leader's
// in-memory state. Other goroutines reach that state only through Call. Methods must be called on
// the loop's goroutine, unless noted otherwise.
type Loop struct {
	config    Config
	consensus Consensus
	machine   StateMachine
	elections Elections // nil for a group without an elector

	mailbox mailbox
	alarm   alarm
	wakeups chan struct{}
	quit    chan struct{}
	done    chan struct{}
	worked  atomic.Int64 // see Worked

	term       uint64    // the term in which this broker leads, or 0
	err        error     // why the loop has ended
	lastRound  time.Time // the last time at which the loop is known to have been running
	barrier    *Submission
	isInDoubt  bool // the result of Config.InDoubt for this round
	reads      reads
	lease      readLease
	quiescence quiescence
	long       longRound

	pending    []*Submission // submissions that are not proposed yet
	lingerEnd  time.Time     // until when they may wait for further submissions; zero if they may not
	proposedAt time.Time     // when the most recent entry was proposed
	pace       entryPace
	stopwatch  stopwatch
	spareBatch []byte
	applyEntry func(term, index uint64, payload []byte) error // the method value l.apply, allocated once
	internal   uint64                                         // sequence number of the latest internal submission

	suspendedUntil time.Time // see SuspendProposals

	allowsEarly  func() bool // see AllowEarly
	lastWasEarly bool

	proposals   proposals
	quorumWaits quorumWaits
	delayEnd    time.Time // when the delayed appends must be sent; zero if there are none
}

// New returns a loop. Call SetConsensus and SetMachine before Run or Round.
func New(c Config) *Loop {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.AfterFunc == nil {
		c.AfterFunc = func(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop }
	}
	l := &Loop{config: c, wakeups: make(chan struct{}, 1), quit: make(chan struct{}), done: make(chan struct{})}
	l.applyEntry = l.apply
	return l
}

// SetConsensus sets the consensus. It is separate from New because raft's node needs the loop's Notify.
func (l *Loop) SetConsensus(c Consensus) { l.consensus = c }

// SetMachine sets the state machine. It is separate from New because state machines need their loop.
func (l *Loop) SetMachine(m StateMachine) { l.machine = m }

// SetElections sets the driver of the group's elector.
func (l *Loop) SetElections(e Elections) { l.elections = e }

// Name returns the group's name in logs. Safe from any goroutine.
func (l *Loop) Name() string { return l.config.Name }

// Logger returns the broker's logger. Safe from any goroutine.
func (l *Loop) Logger() *slog.Logger { return l.config.Logger }

// Now returns the time on the loop's clock. Safe from any goroutine.
func (l *Loop) Now() time.Time { return l.config.Now() }

// Latency returns a moving average of the time from proposing an entry to applying it.
func (l *Loop) Latency() time.Duration { return l.pace.latency }

// Queueing returns how much longer than at best a loop's entries take to commit, up to a few milliseconds.
func Queueing(l *Loop) time.Duration { return max(l.pace.queueing(), 0) }

// Worked returns the time that Run has spent in rounds. Safe from any goroutine.
func (l *Loop) Worked() time.Duration { return time.Duration(l.worked.Load()) }

// Term returns the term in which this broker leads the group, 0 when it does not.
func (l *Loop) Term() uint64 { return l.term }

// Elected reports whether this broker won the current term's election. Even if it did, Loop.Term
// returns 0 until this broker has applied the entries that earlier leaders committed, and their read
// leases have ended.
func (l *Loop) Elected() bool { return l.consensus.Elected() }

// Err returns the error that ended the loop, or nil while it runs.
func (l *Loop) Err() error { return l.err }

// Done is closed when the loop's goroutine has ended. Safe from any goroutine.
func (l *Loop) Done() <-chan struct{} { return l.done }

// Run is the loop's goroutine. It returns after Stop.
func (l *Loop) Run() {
	defer close(l.done)
	l.Wake()
	interval := TickInterval
	ticker := pulse.New(interval)
	defer ticker.Stop()
	next := func() {
		if interval = l.tickInterval(); interval == TickInterval || interval == quiescentTick {
			ticker.Next(interval)
		} else {
			ticker.Reset(interval) // A timer of the state machine is due after this interval.
		}
	}
	tick := func() {
		l.Tick()
		next()
	}
	for {
		began := time.Now()
		more := l.Round()
		l.worked.Add(int64(time.Since(began)))
		if l.tickInterval() != interval {
			next()
		}
		if more {
			select {
			case <-ticker.C:
				tick()
			case <-l.quit:
				l.End(ErrStopping)
				return
			default:
			}
			continue
		}
		select {
		case <-l.wakeups:
		case <-ticker.C:
			tick()
		case <-l.quit:
			l.End(ErrStopping)
			return
		}
	}
}

// Stop ends the loop and waits for its goroutine. Pending submissions are refused. Safe from any goroutine.
func (l *Loop) Stop() {
	if !base.IsClosed(l.quit) {
		close(l.quit)
	}
	<-l.done
}

// Abandon closes the channel that Done returns. Call it for a loop that never ran, or to simulate
// a crash.
func (l *Loop) Abandon() {
	if !base.IsClosed(l.done) {
		close(l.done)
	}
}

// Woken reports whether Wake was called since the previous call of Woken. A simulation does not
// call Run. It drives the loop with the methods Woken, Stopping, Round and Tick.
func (l *Loop) Woken() bool {
	select {
	case <-l.wakeups:
		return true
	default:
		return false
	}
}

// Stopping reports whether a call of Stop is waiting for the loop to end.
func (l *Loop) Stopping() bool { return base.IsClosed(l.quit) && !base.IsClosed(l.done) }

// Tick is called every TickInterval, or less often while the loop is quiescent.
func (l *Loop) Tick() {
	now := l.Now()
	l.checkPause(now, 0)
	l.considerQuiescence(now)
	if l.quiescence.quiescent {
		return
	}
	l.consensus.Tick()
	if l.config.ConfirmTimeout > 0 {
		l.quorumWaits.expire(now.Add(-l.config.ConfirmTimeout))
	}
	if l.elections != nil {
		l.elections.AfterRound(true)
	}
}

// Round makes one pass over the pending work, and reports whether more may remain.
func (l *Loop) Round() bool {
	l.checkPause(l.Now(), 0)
	busy := l.handleMail()
	if l.err != nil {
		l.refusePending(l.err)
		return busy
	}
	l.isInDoubt = l.config.InDoubt != nil && l.consensus.Elected() && l.config.InDoubt()
	proposed := !l.isInDoubt && l.propose()
	l.sendReadIndex()
	more, err := l.consensus.Advance(l.applyEntry)
	allowance := l.long.end()
	if err != nil {
		l.fail(err)
		return false
	}
	l.noteElection()
	if l.checkPause(l.Now(), allowance) {
		return true // Confirm nothing until the consensus has handled the pause that was just detected.
	}
	l.followLeadership()
	if l.term != 0 && !l.quiescence.quiescent {
		l.checkProof()
		l.checkLease()
		l.confirm()
		l.runConfirmedReads()
		l.sendDelayed()
	}
	l.machine.AfterRound()
	if l.elections != nil && !l.quiescence.quiescent {
		l.elections.AfterRound(false)
	}
	l.setAlarm()
	return busy || proposed || more
}

func (l *Loop) apply(term, index uint64, payload []byte) error {
	l.busy()
	l.delayEnd = time.Time{}
	if err := l.machine.Apply(term, index, payload); err != nil {
		return fmt.Errorf("%s: entry %d: %w", l.config.Name, index, err)
	}
	return nil
}

// followLeadership notifies the state machine when this broker gains or loses the leadership.
func (l *Loop) followLeadership() {
	term := l.consensus.LeaderTerm()
	if term != 0 && term != l.term && l.awaitsFormerLease() {
		term = 0
	}
	if term == l.term {
		return
	}
	l.busy()
	if l.term != 0 {
		l.term, l.barrier, l.reads.waiting, l.quiescence.unproved = 0, nil, nil, 0
		l.lease.end = time.Time{}
		l.pace = entryPace{} // Entries in flight are applied in a later term, if at all.
		l.refuseProposed(ErrNotLeader)
		l.refusePending(ErrNotLeader)
		l.machine.Follow()
	}
	if term != 0 {
		l.term = term
		l.machine.Lead(term)
	}
}

// fail ends the group, so that nothing more is confirmed.
func (l *Loop) fail(err error) {
	l.config.Logger.Error("group failed", "group", l.config.Name, "err", err)
	l.End(err)
	l.config.OnFailure(err)
}

// End refuses all pending and future submissions with err.
func (l *Loop) End(err error) {
	if l.err != nil {
		return
	}
	l.err, l.reads.waiting = err, nil
	for _, f := range l.mailbox.close(err) {
		f()
	}
	l.refuseProposed(err)
	l.refusePending(err)
	l.machine.LoopEnded(err)
}

func (l *Loop) refusePending(err error) {
	pending := l.pending
	l.pending = nil
	for _, s := range pending {
		s.complete(Outcome{Err: err})
	}
}

// String describes the loop's state for the logs of tests.
func (l *Loop) String() string {
	return fmt.Sprintf("term %d, %d pending, %d proposed, %d waiting for a quorum", l.term, len(l.pending), l.proposals.len(), l.quorumWaits.len())
}
