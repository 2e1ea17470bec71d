package raftgroup

import (
	"log/slog"
	"testing"
	"time"
)

// clockedLoop is a leader on a clock that the test moves.
type clockedLoop struct {
	*Loop
	log    *slowLog
	now    time.Time
	timers map[int]time.Time // the timers that have neither fired nor been stopped
	set    int               // how many timers were set
	fired  int

	submitted uint64
}

// slowLog is a log whose writes take as long as the test wants.
type slowLog struct {
	countedLog
	inFlight int
}

func (s *slowLog) InFlight() int { return s.inFlight }

func newClockedLoop(t *testing.T) *clockedLoop {
	c := &clockedLoop{now: time.Unix(1, 0), timers: map[int]time.Time{}, log: &slowLog{countedLog: countedLog{MemoryLog: NewMemoryLog()}}}
	c.Loop = New(Config{
		Logger: slog.New(slog.DiscardHandler), OnFailure: func(err error) { t.Error(err) }, AckLinger: AckLinger,
		Now: func() time.Time { return c.now },
		AfterFunc: func(d time.Duration, _ func()) func() bool {
			c.set++
			id := c.set
			c.timers[id] = c.now.Add(d)
			return func() bool {
				delete(c.timers, id)
				return true
			}
		},
	})
	c.SetConsensus(c.log)
	c.SetMachine(&completingMachine{loop: c.Loop})
	c.rounds()
	return c
}

func (c *clockedLoop) rounds() {
	for c.Round() {
	}
}

func (c *clockedLoop) submit(s Submission) {
	c.submitted++
	s.Ops, s.Session, s.Seq = TakeOps(), 1, c.submitted
	c.Submit(&s)
	c.rounds()
}

// pass moves the clock in small steps. The loop runs only when one of its timers fires.
func (c *clockedLoop) pass(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); {
		c.now = c.now.Add(50 * time.Microsecond)
		for id, at := range c.timers {
			if !at.After(c.now) {
				delete(c.timers, id)
				c.fired++
				c.rounds()
				break
			}
		}
	}
}

func TestAcksThatAPublishTakesAlongShareOneTimer(t *testing.T) {
	const messages, each = 100, 500 * time.Microsecond
	c := newClockedLoop(t)
	for range messages {
		c.submit(Submission{MayLinger: true})
		c.pass(each)
		c.submit(Submission{})
	}
	if most := int(messages * each / (AckLinger - each)); c.fired > most || c.log.proposed != messages {
		t.Errorf("%d timers fired for %d entries, want at most %d timers and %d entries", c.fired, c.log.proposed, most, messages)
	}
}

func TestAnEarlyAlarmDoesNotLoseALaterDeadline(t *testing.T) {
	c := newClockedLoop(t)
	c.WakeBy(c.now.Add(time.Millisecond))
	c.submit(Submission{MayLinger: true})
	c.pass(AckLinger - time.Millisecond)
	if c.log.proposed != 0 {
		t.Fatal("the ack was proposed before its time")
	}
	c.pass(time.Millisecond)
	if c.log.proposed != 1 || len(c.timers) > 0 {
		t.Errorf("after AckLinger there are %d entries and %d timers, want one entry and no timer", c.log.proposed, len(c.timers))
	}
}

func TestAnEarlierDeadlineReplacesTheTimer(t *testing.T) {
	c := newClockedLoop(t)
	c.submit(Submission{})
	c.submit(Submission{MayLinger: true})
	c.submit(Submission{MayWait: true})
	c.pass(publishLinger)
	if c.log.proposed != 2 || len(c.timers) > 0 {
		t.Errorf("after publishLinger there are %d entries and %d timers, want two entries and no timer", c.log.proposed, len(c.timers))
	}
}

func TestNoAlarmRingsWhileSubmissionsWaitForTheLog(t *testing.T) {
	c := newClockedLoop(t)
	c.log.inFlight = maxInFlight
	c.submit(Submission{MayLinger: true})
	c.pass(3 * AckLinger)
	if c.fired != 1 {
		t.Errorf("%d timers fired, want only the one that ends the lingering", c.fired)
	}
	c.log.inFlight = 0
	c.rounds()
	if c.log.proposed != 1 {
		t.Errorf("%d entries were proposed after the log had caught up, want 1", c.log.proposed)
	}
}

// Delayed messages become ready through a submission of the group itself.
func TestTheGroupsOwnSubmissionLingersOnlyBriefly(t *testing.T) {
	c := newClockedLoop(t)
	c.submit(Submission{MayLinger: true})
	c.SubmitInternal(&Submission{Ops: TakeOps(), MayLinger: true})
	c.rounds()
	c.pass(ownLinger)
	if c.log.proposed != 1 {
		t.Errorf("%d entries were proposed after ownLinger, want 1", c.log.proposed)
	}
}

func TestDistantMirrorsDelayNoPublishWithAWeakQuorum(t *testing.T) {
	for _, isWeak := range []bool{false, true} {
		c := newClockedLoop(t)
		c.pace.submissions, c.pace.took, c.proposedAt = sharedBy, maxPublishLinger, c.now
		s, want := Submission{MayWait: true}, 0
		if isWeak {
			s.OnWeakQuorum, want = func() {}, 1
		}
		c.submit(s)
		c.pass(publishLinger)
		if c.log.proposed != want {
			t.Errorf("weak quorum: %v: %d entries were proposed after publishLinger, want %d", isWeak, c.log.proposed, want)
		}
	}
}
