package raftgroup

import (
	"log/slog"
	"testing"
	"time"
)

// countedLog counts the entries of a MemoryLog.
type countedLog struct {
	*MemoryLog
	proposed int
}

func (c *countedLog) Propose(payload []byte) (uint64, error) {
	c.proposed++
	return c.MemoryLog.Propose(payload)
}

// A batch with only acks lingers (is delayed) for at most AckLinger. If a caller waits for the result
// of any request, the acks are proposed at once.
func TestAcksLinger(t *testing.T) {
	ack := func() *Submission { return &Submission{Ops: append(TakeOps(), 1), MayLinger: true, Session: 1} }
	for _, c := range []struct {
		name string
		then func(l *Loop, now *time.Time)
		want int
	}{
		{"nothing else is submitted", func(*Loop, *time.Time) {}, 0},
		{"AckLinger has passed", func(_ *Loop, now *time.Time) { *now = now.Add(AckLinger) }, 1},
		{"a publish is submitted", func(l *Loop, _ *time.Time) { l.SubmitInternal(&Submission{Ops: TakeOps()}) }, 1},
		{"a caller waits for earlier submissions", func(l *Loop, _ *time.Time) { l.After(func() {}) }, 1},
		{"leadership is handed over", func(l *Loop, _ *time.Time) { l.Flush() }, 1},
		{"many acks are pending", func(l *Loop, _ *time.Time) {
			for range maxLingering {
				l.Submit(ack())
			}
		}, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := time.Unix(0, 0)
			var wakes []time.Duration
			l := New(Config{
				Logger: slog.New(slog.DiscardHandler), OnFailure: func(err error) { t.Error(err) }, AckLinger: AckLinger,
				Now: func() time.Time { return now }, AfterFunc: func(d time.Duration, _ func()) func() bool {
					wakes = append(wakes, d)
					return nil
				},
			})
			log := &countedLog{MemoryLog: NewMemoryLog()}
			l.SetConsensus(log)
			l.SetMachine(&completingMachine{loop: l})
			l.Round()

			l.Submit(ack())
			l.Round()
			if log.proposed != 0 || len(wakes) != 1 || wakes[0] != AckLinger {
				t.Fatalf("got %d entries and the timers %v, want no entry and one timer of AckLinger", log.proposed, wakes)
			}
			c.then(l, &now)
			for l.Round() {
			}
			if log.proposed != c.want {
				t.Errorf("%d entries were proposed, want %d", log.proposed, c.want)
			}
			if waiting := len(l.pending) > 0; waiting != (c.want == 0) {
				t.Errorf("%d submissions are pending, want none if an entry was proposed, and otherwise at least one", len(l.pending))
			}
		})
	}
}

// Publishes with MayWait linger until the interval publishLinger has passed since the last entry.
// A publish that arrives after that interval never lingers.
func TestPipelinedPublishesLinger(t *testing.T) {
	now := time.Unix(0, 0)
	l := New(Config{
		Logger: slog.New(slog.DiscardHandler), OnFailure: func(err error) { t.Error(err) }, AckLinger: AckLinger,
		Now: func() time.Time { return now }, AfterFunc: func(time.Duration, func()) func() bool { return nil },
	})
	log := &countedLog{MemoryLog: NewMemoryLog()}
	l.SetConsensus(log)
	l.SetMachine(&completingMachine{loop: l})
	l.Round()
	for _, c := range []struct {
		after   time.Duration
		mayWait bool
		entries int
	}{
		{time.Second, true, 1}, {publishLinger / 4, true, 1}, {publishLinger / 4, true, 1}, {publishLinger / 4, false, 2},
		{publishLinger / 2, true, 2}, {publishLinger / 2, true, 3},
	} {
		now = now.Add(c.after)
		l.SubmitInternal(&Submission{Ops: TakeOps(), MayWait: c.mayWait})
		for l.Round() {
		}
		if log.proposed != c.entries {
			t.Fatalf("after %v, %d entries were proposed, want %d", now.Sub(time.Unix(0, 0)), log.proposed, c.entries)
		}
	}
}
