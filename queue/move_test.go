package queue

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// moveGroup is a group, with a clock of its own, to or from which queue 1 moves.
type moveGroup struct {
	*side
	now       *time.Duration
	ahead     time.Duration
	removable [causeCount][]entry.Range
}

// twoGroups returns a group whose queue 1 has a message for each byte of the string, and an empty group.
func twoGroups(s Settings, contents string) (from, to *moveGroup) {
	now := time.Hour
	from, to = &moveGroup{side: sideWith(s), now: &now}, &moveGroup{side: newSide(), now: &now}
	for _, c := range contents {
		from.submit(enqueueText(nil, string(c), 1))
	}
	return from, to
}

func (g *moveGroup) clock() int64               { return int64(*g.now + g.ahead) }
func (g *moveGroup) submit(ops []byte) *Effects { return g.apply(*g.now+g.ahead, ops) }

// codeAt is like codeOf, at the group's time.
func (g *moveGroup) codeAt(ops []byte) Code {
	if results := g.submit(ops).Results[0].Ops; len(results) > 0 {
		return results[0].Code
	}
	return OK
}

// local converts a time of the group to the test's clock.
func (g *moveGroup) local(at int64) int64 {
	if at <= immediately || at == never {
		return at
	}
	return at - int64(g.ahead)
}

func (g *moveGroup) moving() Moving {
	mv, _ := MovingOf(g.d, 1)
	return mv
}

// copyOps returns one pass of a copying. The map has the last covered id of each range.
func (g *moveGroup) copyOps(epoch uint64, copied map[entry.MessageID]entry.MessageID) (ops []byte) {
	const pageSize = 3
	for _, all := range g.moving().IDs() {
		rest := entry.Range{First: max(all.First, copied[all.First]+1), Last: all.Last}
		for page := g.moving().Messages(rest, pageSize); len(page) > 0; page = g.moving().Messages(rest, pageSize) {
			for _, m := range page {
				ops = append(AppendCopy(ops, 1, epoch, m.ID, len(g.contents[m.Ref])), g.contents[m.Ref]...)
				rest.First = m.ID + 1
			}
		}
		copied[all.First] = all.Last
	}
	return ops
}

func (g *moveGroup) copyAll(epoch uint64) []byte {
	return g.copyOps(epoch, map[entry.MessageID]entry.MessageID{})
}

// handOverOp makes up for the millisecond that the new group adds, so that a test can expect exact times.
func (g *moveGroup) handOverOp(copying uint64) []byte {
	return g.moving().AppendHandOver(nil, copying, g.clock()+millisecond)
}

// freeze returns all that the new group needs, for a copying whose epoch precedes that of the hold.
func (g *moveGroup) freeze(hold uint64) (copies, handOver []byte) {
	g.submit(AppendFreeze(nil, 1, hold))
	return g.copyAll(hold - 1), g.handOverOp(hold - 1)
}

// describe returns the replicated state of queue 1 that must not depend on its group.
func (g *moveGroup) describe() string {
	info, _ := g.m.Queue(1)
	q := g.m.queues.find(1)
	text := fmt.Appendf(nil, "%+v\n%d messages of %d bytes, %d body bytes, %d delayed of %d bytes, next due %d, last %d\n",
		info.Settings, info.Messages, info.Bytes, q.bodyBytes, info.Delayed, info.DelayedBytes, g.local(info.NextDue), info.Last)
	g.m.Each(1, 0, func(m Message) bool {
		expiry, _ := g.m.Expiry(1, m.ID)
		text = fmt.Appendf(text, "%d %q: %d deliveries, expiry %d, retry %v, annotations %q, death %d\n", m.ID, g.contents[m.Ref], m.Deliveries,
			g.local(expiry), g.m.RetryState(1, m.ID, g.clock()), g.m.Annotations(1, m.ID), g.m.Death(1, m.ID).Sequence)
		return true
	})
	g.m.eachDelayed(1, 0, func(m DelayedMessage) bool {
		text = fmt.Appendf(text, "%d %q: due %d, lifetime %v %v\n", m.ID, g.contents[m.Ref], g.local(m.Due), m.Expires, m.Lifetime)
		return true
	})
	return string(text)
}

// kept returns the contents that a thinning would keep. It panics if a count of references is wrong.
func (g *moveGroup) kept() (contents []string) {
	for refs := range g.m.References().Changed(Examined{}, g.m.Applied()) {
		for _, r := range refs {
			contents = append(contents, g.contents[r])
		}
	}
	return contents
}

// check checks the group's tables, its references and its checkpoint.
func (g *moveGroup) check(t *testing.T) {
	t.Helper()
	for _, q := range g.m.queues.byID {
		q.check(t.Fatalf)
	}
	again := moveGroup{side: &side{m: restored(t, g.m), contents: g.contents}}
	if got, want := again.kept(), g.kept(); !slices.Equal(got, want) {
		t.Fatalf("after a restart, the group keeps %q, want %q", got, want)
	}
}

func (g *moveGroup) expectNothingLeft(t *testing.T) {
	t.Helper()
	if kept := g.kept(); len(kept) > 0 || len(g.m.Queues()) > 0 || len(g.m.Copies()) > 0 {
		t.Fatalf("the group keeps the contents %q, the queues %v and the copies %v, want none", kept, g.m.Queues(), g.m.Copies())
	}
}

func (g *moveGroup) expectKept(t *testing.T, want ...string) {
	t.Helper()
	g.check(t)
	if got := g.kept(); !slices.Equal(got, want) {
		t.Errorf("the group keeps the contents %q, want %q", got, want)
	}
}

func TestCopiedContentsLastUntilTheirMessagesLeave(t *testing.T) {
	from, to := twoGroups(Settings{}, "abc")
	to.submit(from.copyAll(9))
	to.submit(from.copyAll(9)) // A repeated copy takes no room.
	to.expectKept(t, "a", "b", "c")
	from.submit(AppendSettle(nil, 1, one(2)))
	_, handOver := from.freeze(10)
	to.submit(handOver)
	to.expectKept(t, "a", "c")
	to.submit(AppendSettle(AppendArrived(nil, 1), 1, one(1)))
	to.expectKept(t, "c")
}

func TestALaterCopyingReplacesAnEarlierOne(t *testing.T) {
	_, to := twoGroups(Settings{}, "")
	copyOf := func(epoch uint64, id entry.MessageID, text string) []byte {
		return append(AppendCopy(nil, 1, epoch, id, len(text)), text...)
	}
	to.submit(copyOf(5, 1, "earlier"))
	to.submit(copyOf(7, 1, "later"))
	to.submit(copyOf(5, 2, "late"))
	to.submit(AppendVacate(nil, 1, 6))
	to.expectKept(t, "later")
	to.submit(AppendVacate(nil, 1, 7))
	to.expectNothingLeft(t)
}

// A long table loses its records in bulk, which takes other paths.
func TestManyCopiedContentsAreFreed(t *testing.T) {
	const n = 3 * bulkChunks * 256
	from, _ := twoGroups(Settings{}, "")
	var ops []byte
	for range n {
		ops = enqueueText(ops, "m", 1)
	}
	from.submit(ops)
	copies := from.copyAll(9)
	from.submit(AppendPurge(nil, 1, n-1, nil))
	_, handOver := from.freeze(10)
	for name, c := range map[string]struct {
		entries [][]byte
		want    []string
	}{
		"handed over":              {[][]byte{copies, handOver}, []string{"m"}},
		"handed over in one entry": {[][]byte{slices.Concat(copies, handOver)}, []string{"m"}},
		"dropped":                  {[][]byte{copies, AppendVacate(nil, 1, 9)}, nil},
		"dropped in one entry":     {[][]byte{slices.Concat(copies, AppendVacate(nil, 1, 9))}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			_, to := twoGroups(Settings{}, "")
			for _, ops := range c.entries {
				to.submit(ops)
			}
			to.expectKept(t, c.want...)
		})
	}
}

func TestAHandOverFailsWithoutAContent(t *testing.T) {
	from, _ := twoGroups(Settings{}, "abc")
	from.submit(delayedOps(2, time.Hour, 1))
	_, handOver := from.freeze(10)
	copyOf := func(epoch uint64, ids ...entry.MessageID) (ops []byte) {
		for _, id := range ids {
			ops = append(AppendCopy(ops, 1, epoch, id, 1), 'x')
		}
		return ops
	}
	const first, second = FirstDelayed, FirstDelayed + 1
	for name, c := range map[string]struct {
		entries [][]byte
		want    Code
	}{
		"all are there":          {[][]byte{copyOf(9, 1, 2, 3, first, second)}, OK},
		"none is there":          {nil, Replaced},
		"a ready one is missing": {[][]byte{copyOf(9, 1, 3, first, second)}, Replaced},
		"a delayed one":          {[][]byte{copyOf(9, 1, 2, 3, first)}, Replaced},
		"another copying":        {[][]byte{copyOf(8, 1, 2, 3, first, second)}, Replaced},
		"delayed out of order":   {[][]byte{copyOf(9, 1, 2, 3, second), copyOf(9, first)}, Replaced},
	} {
		_, to := twoGroups(Settings{}, "")
		for _, ops := range c.entries {
			to.submit(ops)
		}
		got := to.codeAt(handOver)
		if exists := len(to.m.Queues()) > 0; got != c.want || exists != (c.want == OK) {
			t.Errorf("%s: the result is %v (the queue exists: %t), want %v", name, got, exists, c.want)
		}
		to.check(t)
	}
}

func TestALateFreezeChangesNothing(t *testing.T) {
	from, to := twoGroups(Settings{}, "a")
	copies, handOver := from.freeze(10)
	from.submit(AppendUnseal(nil, 1, 11))
	to.submit(AppendArrived(append(copies, handOver...), 1))
	for name, g := range map[string]*moveGroup{"after a cancelled hold": from, "in the new group": to} {
		g.changeLeader()
		g.submit(AppendFreeze(nil, 1, 10))
		if g.m.IsFrozen(1) {
			t.Errorf("%s, a late op has frozen the queue, want it served", name)
		}
	}
}

func TestALateHandOverChangesNothing(t *testing.T) {
	from, to := twoGroups(Settings{}, "")
	_, late := from.freeze(10) // The queue is empty, so this op needs no contents.
	from.submit(enqueueText(AppendUnseal(nil, 1, 11), "a", 1))
	copies, handOver := from.freeze(20)
	to.submit(append(copies, handOver...))
	expect := func(when string, ops []byte, want Code) {
		t.Helper()
		got := to.codeAt(ops)
		if info, _ := to.m.Queue(1); got != want || info.Messages != 1 || info.Epoch != 20 {
			t.Errorf("BROKEN PROMISE: %s gets %v, and leaves %d messages in the epoch %d; want %v, and 1 in 20",
				when, got, info.Messages, info.Epoch, want)
		}
	}
	expect("a late handover to a frozen queue", late, Replaced)
	to.submit(AppendArrived(nil, 1))
	expect("a late handover to a served queue", late, Replaced)
	expect("a repeated handover", handOver, OK)
	empty, _ := twoGroups(Settings{}, "")
	_, later := empty.freeze(30)
	expect("a later handover to a queue with a message", later, Replaced)
	if to.m.IsFrozen(1) {
		t.Error("the queue is frozen again, want it served")
	}
}

func TestVacateRemovesOnlyAFrozenQueueOfItsEpoch(t *testing.T) {
	for name, c := range map[string]struct {
		ops       []byte
		isRemoved bool
	}{
		"frozen":              {AppendVacate(AppendFreeze(nil, 1, 10), 1, 10), true},
		"frozen earlier":      {AppendVacate(AppendFreeze(nil, 1, 10), 1, 11), true},
		"frozen later":        {AppendVacate(AppendFreeze(nil, 1, 10), 1, 9), false},
		"never frozen":        {AppendVacate(nil, 1, 10), false},
		"thawed":              {AppendVacate(AppendUnseal(AppendFreeze(nil, 1, 10), 1, 11), 1, 11), false},
		"sealed by a release": {AppendVacate(AppendSeal(nil, 1, 10), 1, 10), false},
	} {
		g, _ := twoGroups(Settings{}, "a")
		fx := g.submit(c.ops)
		if isRemoved := len(g.m.Queues()) == 0; isRemoved != c.isRemoved || (len(fx.Vacated) > 0) != c.isRemoved {
			t.Errorf("BROKEN PROMISE: %s: the queue is removed: %t, and vacated: %v; want %t", name, isRemoved, fx.Vacated, c.isRemoved)
		}
	}
}

func TestAFrozenQueueChangesNothingByItself(t *testing.T) {
	from, to := twoGroups(Settings{Expires: true, MessageTTL: time.Minute}, "ab")
	from.submit(AppendReserve(delayedOps(1, time.Minute, 1), 1, 9))
	copies, handOver := from.freeze(10)
	to.submit(append(copies, handOver...))
	for _, g := range []*moveGroup{from, to} {
		if _, _, found := g.d.Get(1, client, false); found {
			t.Error("a frozen queue has delivered a message")
		}
	}
	*from.now += time.Hour
	for g, thaw := range map[*moveGroup][]byte{from: AppendUnseal(nil, 1, 11), to: AppendArrived(nil, 1)} {
		g.submit(AppendDue(nil, 1, maxDue))
		g.expectRemoved(t, *g.now, "")
		g.expectCounts(t, 1, 2, 1)
		g.submit(thaw)
		g.expectRemoved(t, *g.now, "expired [{1 2}]")
		g.submit(g.d.AppendDue(nil))
		if info, _ := g.m.Queue(1); info.Delayed != 0 {
			t.Errorf("the thawed queue has %d delayed messages, want its timer to have made them ready", info.Delayed)
		}
	}
}

func TestTheTimeOfAHandOverDoesNotCountForAQueue(t *testing.T) {
	from, to := twoGroups(Settings{Expires: true, MessageTTL: time.Second}, "a")
	copies, _ := from.freeze(10)
	handOver := from.moving().AppendHandOver(nil, 9, from.clock())
	*to.now += time.Minute + 300*time.Microsecond
	to.submit(append(copies, handOver...))
	at, _ := to.m.Expiry(1, 1)
	if left := time.Duration(at - to.clock()); left < time.Second || left > time.Second+time.Millisecond {
		t.Errorf("the message has %v left, want a second, and at most a millisecond more", left)
	}
}

func TestAMoveKeepsTheMarksThatOnlyItsLeaderKnows(t *testing.T) {
	from, to := twoGroups(Settings{}, "ab")
	from.d.Inherit(from.m.Applied())
	from.submit(enqueueText(nil, "c", 1))
	copies, handOver := from.freeze(10)
	to.submit(AppendArrived(append(copies, handOver...), 1))
	to.changeLeader()
	to.expectLiving(t, 1, "[ar br c]")
}

func TestAMoveSeesClaims(t *testing.T) {
	g, _ := twoGroups(Settings{}, "ab")
	g.d.Claim(1, one(2))
	if !g.moving().HasClaims() {
		t.Error("the queue has no claims, want one")
	}
	g.d.Unclaim(1, one(2))
	if g.moving().HasClaims() {
		t.Error("the queue has claims, want none after Unclaim")
	}
}

// sampleMoves returns, for each queue of the sample, the ops that bring it to another group as a frozen queue.
func sampleMoves() (moves [][]byte) {
	for _, id := range []entry.QueueID{1, 2, 3, 4, 7} {
		m := sampleMachine()
		must(m.Apply(4, AppendSubmission(AppendBatch(nil, 78), 0, 0, AppendFreeze(nil, id, 500)), new(Effects)))
		mv, _ := MovingOf(NewDispatcher(m), id)
		ops := AppendFreeze(nil, id, 400)
		for _, r := range mv.IDs() {
			for _, message := range mv.Messages(r, 99) {
				ops = append(AppendCopy(ops, id, 499, message.ID, 1), 'c')
			}
		}
		moves = append(moves, mv.AppendHandOver(ops, 499, 78))
	}
	return moves
}

func TestADamagedHandOverIsMalformedOrLeavesAValidState(t *testing.T) {
	for _, ops := range sampleMoves() {
		for i := range ops {
			damaged := slices.Clone(ops)
			damaged[i] ^= 1 << (i % 8)
			m := NewMachine()
			err := m.Apply(1, AppendSubmission(AppendBatch(nil, 99), 0, 0, damaged), new(Effects))
			if err == nil {
				restored(t, m)
			} else if !errors.Is(err, ErrMalformed) {
				t.Fatalf("with byte %d damaged, Apply returned %v, want nil or ErrMalformed", i, err)
			}
		}
	}
}
