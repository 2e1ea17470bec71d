package room

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// b1 has the groups onDisk and inMemory, and b2 has the other two.
const (
	onDisk, otherDisk     entry.GroupID = 1, 2
	inMemory, otherMemory               = entry.Volatile, entry.Volatile + 1
)

func brokersOf(g entry.GroupID) []string {
	if g == onDisk || g == inMemory {
		return []string{"b1"}
	}
	return []string{"b2"}
}

// message returns a message of about 1 KiB, with one target in each given group.
func message(from entry.GroupID, to ...entry.GroupID) *Message {
	m := &Message{From: Source{from, 1}, OldSize: 900, NewSize: 1024 - ReferenceBytes}
	for i, g := range to {
		m.To = append(m.To, &topology.Queue{ID: entry.QueueID(100 + i), Group: g})
	}
	return m
}

func TestAMessageLacksOnlyTheRoomThatItTakes(t *testing.T) {
	const memory, disk = apitypes.LowOnMemory, apitypes.LowOnDisk
	toStreams := message(onDisk, onDisk, onDisk)
	for _, q := range toStreams.To {
		q.Type = "stream"
	}
	for name, c := range map[string]struct {
		alarm apitypes.Alarm // of b1
		m     *Message
		want  figures.Shortage
	}{
		"one durable queue to another":  {memory, message(onDisk, onDisk), figures.LacksNothing},
		"one durable queue to two":      {memory, message(onDisk, onDisk, onDisk), figures.LacksMemory},
		"to streams":                    {memory, toStreams, figures.LacksNothing},
		"from disk to memory":           {memory, message(onDisk, inMemory), figures.LacksMemory},
		"from memory to disk":           {memory, message(inMemory, onDisk, onDisk), figures.LacksNothing},
		"within memory, and longer":     {memory, message(inMemory, inMemory), figures.LacksMemory},
		"to another broker's memory":    {memory, message(onDisk, otherMemory), figures.LacksNothing},
		"from another broker's disk":    {memory, message(otherDisk, onDisk), figures.LacksMemory},
		"to no queue":                   {apitypes.LowOnMemoryAndDisk, message(onDisk), figures.LacksNothing},
		"within a low disk":             {disk, message(onDisk, onDisk), figures.LacksDisk},
		"from a low disk to memory":     {disk, message(onDisk, inMemory), figures.LacksNothing},
		"from a low disk to another":    {disk, message(onDisk, otherDisk), figures.LacksNothing},
		"to memory while both are low":  {apitypes.LowOnMemoryAndDisk, message(onDisk, inMemory), figures.LacksMemory},
		"from memory while both are so": {apitypes.LowOnMemoryAndDisk, message(inMemory, onDisk), figures.LacksDisk},
	} {
		if got, _ := c.m.lack([]Broker{{Name: "b1", Alarm: c.alarm}}, brokersOf); got != c.want {
			t.Errorf("%s: the message lacks %q, want %q", name, got, c.want)
		}
	}
}

// gateTest runs a gate in virtual time, and plays the queues that get its messages.
type gateTest struct {
	*Gate
	t       *testing.T
	changed base.Signal
	waits   atomic.Int64 // the calls of OnWait

	state     sync.Mutex
	b1        Broker
	lengths   map[entry.QueueID]int
	onMeasure func()
}

func playGate(t *testing.T, alarm apitypes.Alarm, play func(*gateTest)) {
	synctest.Test(t, func(t *testing.T) {
		u := &gateTest{t: t, b1: Broker{Name: "b1", Alarm: alarm}, lengths: map[entry.QueueID]int{}, onMeasure: func() {}}
		u.Gate = New(Config{
			Brokers: u.brokers, NextChange: u.changed.Next, BrokersOf: brokersOf, Lengths: u.count,
			Measure: func(context.Context) { u.onMeasure() }, OnWait: func(Source) { u.waits.Add(1) },
		})
		go u.Run(t.Context())
		play(u)
	})
}

func (u *gateTest) brokers() []Broker {
	u.state.Lock()
	defer u.state.Unlock()
	return []Broker{u.b1, {Name: "b2"}}
}

func (u *gateTest) count(_ context.Context, _ entry.GroupID, queues []entry.QueueID) (lengths []int, err error) {
	u.state.Lock()
	defer u.state.Unlock()
	for _, q := range queues {
		lengths = append(lengths, u.lengths[q])
	}
	return lengths, nil
}

func (u *gateTest) change(f func()) {
	u.state.Lock()
	f()
	u.state.Unlock()
	u.changed.Notify()
}

// offer offers copies of a message for the given time, and returns how many have passed. Each one changes
// the lengths of its targets with grow.
func (u *gateTest) offer(m *Message, d time.Duration, grow func(length int) int) (passed int) {
	for end := time.After(d); passed < 1<<20; {
		if u.Admit(u.t.Context(), m) {
			passed++
			u.state.Lock()
			for _, q := range m.To {
				u.lengths[q.ID] = grow(u.lengths[q.ID])
			}
			u.state.Unlock()
			continue
		}
		retry := make(chan struct{})
		u.AfterRoom(m.From, func() { close(retry) })
		select {
		case <-retry:
		case <-end:
			return passed
		}
	}
	return passed
}

func byOne(length int) int { return length + 1 }

const allowedMessages = sourceAllowance / 1024

func TestATargetGetsMessagesOnlyAsItLosesOthers(t *testing.T) {
	playGate(t, apitypes.LowOnMemory, func(u *gateTest) {
		m := message(onDisk, inMemory)
		u.change(func() { u.lengths[100] = 5000 })
		if n := u.offer(m, time.Minute, byOne); n != allowedMessages || u.Lacks(m.From) != figures.LacksMemory {
			u.t.Errorf("%d messages passed in a minute, and the source lacks %q; want %d and memory", n, u.Lacks(m.From), allowedMessages)
		}
		u.change(func() { u.lengths[100] -= 7 })
		if n := u.offer(m, time.Minute, byOne); n != 7 {
			u.t.Errorf("%d messages passed after a consumer had taken 7, want 7", n)
		}
		u.change(func() { u.lengths[100] = 0 })
		if n := u.offer(m, time.Minute, byOne); n != allowedMessages {
			u.t.Errorf("%d messages passed after a purge, want %d", n, allowedMessages)
		}
		if n := u.waits.Load(); n != 1 {
			u.t.Errorf("the source was told %d times, want once", n)
		}
	})
}

func TestATargetAtItsLengthLimitKeepsTakingMessages(t *testing.T) {
	playGate(t, apitypes.LowOnMemory, func(u *gateTest) {
		u.change(func() { u.lengths[100] = 1000 })
		if n := u.offer(message(onDisk, inMemory), time.Second, func(int) int { return 1000 }); n < 9*allowedMessages {
			u.t.Errorf("%d messages passed in a second, want %d in each round", n, allowedMessages)
		}
	})
}

func TestALateCountTakesTheAllowanceAgain(t *testing.T) {
	playGate(t, apitypes.LowOnMemory, func(u *gateTest) {
		m := message(onDisk, inMemory)
		onTheirWay := u.offer(m, time.Second, func(int) int { return 0 })
		u.change(func() { u.lengths[100] = onTheirWay })
		u.offer(m, time.Second, byOne) // This uses up the last round's allowance.
		u.change(func() { u.lengths[100] -= allowedMessages })
		if n := u.offer(m, time.Minute, byOne); n != 0 {
			u.t.Errorf("%d messages passed to a queue that is still above its allowance, want none", n)
		}
	})
}

func TestAllSourcesShareABound(t *testing.T) {
	playGate(t, apitypes.LowOnMemory, func(u *gateTest) {
		var passed []int
		for i := range entry.QueueID(100) {
			m := message(onDisk, inMemory)
			m.From.Queue, m.To[0].ID = 1000+i, 2000+i
			passed = append(passed, u.offer(m, time.Second, byOne))
		}
		if served := slices.Index(passed, 0); served != totalAllowance/sourceAllowance || slices.Max(passed[served:]) > 0 {
			u.t.Errorf("the sources passed %v messages, want none after the first %d", passed, totalAllowance/sourceAllowance)
		}
	})
}

func TestNothingPassesToADiskThatIsNearlyFull(t *testing.T) {
	playGate(t, apitypes.LowOnDisk, func(u *gateTest) {
		m := message(onDisk, onDisk)
		m.IsUrgent = true
		if !u.Admit(u.t.Context(), m) {
			u.t.Error("an urgent message waits for the alarm, want it to pass")
		}
		u.change(func() { u.b1.IsDiskNearlyFull = true })
		for _, m.IsUrgent = range []bool{true, false} {
			if n := u.offer(m, time.Minute, func(int) int { return 0 }); n != 0 {
				u.t.Errorf("%d messages passed (urgent: %v), want none", n, m.IsUrgent)
			}
		}
	})
}

func TestTheEndOfTheAlarmWakesTheSources(t *testing.T) {
	playGate(t, apitypes.LowOnMemory, func(u *gateTest) {
		m := message(onDisk, inMemory)
		u.offer(m, time.Minute+roundTime/2, byOne)
		var woken atomic.Bool
		u.AfterRoom(m.From, func() { woken.Store(true) })
		u.change(func() { u.b1.Alarm = apitypes.NoAlarm })
		<-time.After(roundTime)
		if !woken.Load() || u.Lacks(m.From) != figures.LacksNothing || u.waits.Load() != 2 || !u.Admit(u.t.Context(), m) {
			u.t.Errorf("woken: %v, lacks: %q, told %d times; want a source that goes on", woken.Load(), u.Lacks(m.From), u.waits.Load())
		}
	})
}

func TestTheGateMeasuresWhileMessagesPass(t *testing.T) {
	playGate(t, apitypes.NoAlarm, func(u *gateTest) {
		u.onMeasure = func() { u.change(func() { u.b1.Alarm = apitypes.LowOnMemory }) }
		if n, most := u.offer(message(onDisk, inMemory), time.Minute, byOne), measureBytes/1024+allowedMessages; n > most {
			u.t.Errorf("%d messages passed although the alarm was due, want at most %d", n, most)
		}
	})
}

func TestAwaitEndsWithTheAlarmOrItsPatience(t *testing.T) {
	playGate(t, apitypes.LowOnDisk, func(u *gateTest) {
		if got := u.Await(u.t.Context(), time.Second); got != "b1 is low on disk" {
			u.t.Errorf("got %q, want the alarm", got)
		}
		time.AfterFunc(time.Minute, func() { u.change(func() { u.b1.Alarm = apitypes.NoAlarm }) })
		if got := u.Await(u.t.Context(), time.Hour); got != "" {
			u.t.Errorf("got %q after the alarm's end, want nothing", got)
		}
	})
}

func TestMessagesOnTheirWayKeepTheirAllowance(t *testing.T) {
	playGate(t, apitypes.LowOnDisk, func(u *gateTest) {
		m := message(onDisk, onDisk)
		var arrivals []func()
		hang := func(length int) int {
			arrivals = append(arrivals, u.Underway(m.From))
			return length
		}
		const want = sourceAllowance / 1024
		if passed := u.offer(m, 5*time.Second, hang); passed != want {
			t.Fatalf("%d messages have passed while none has arrived, want %d", passed, want)
		}
		for _, arrived := range arrivals { // The queue stays empty, so a consumer has taken them.
			arrived()
		}
		if passed := u.offer(m, 5*time.Second, hang); passed != want {
			t.Errorf("%d messages have passed after the first ones were consumed, want %d", passed, want)
		}
	})
}
