package queue

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// twins treats two queues alike. One of them stays in its group, and the other moves between three groups whose
// clocks differ.
type twins struct {
	t      *testing.T
	random *rand.Rand
	now    time.Duration
	stays  *moveGroup
	home   *moveGroup   // has the queue that moves
	others []*moveGroup // the other two groups

	epoch, published, deaths uint64
	held, dead               []entry.MessageID
	log                      []string
	// The order of one key's messages with different priorities depends on the leader, so a run has only one of the two.
	hasPriorities bool
}

func newTwins(t *testing.T, seed uint64) *twins {
	w := &twins{t: t, random: rand.New(rand.NewPCG(seed, 7)), now: 100 * time.Hour}
	group := func(ahead time.Duration) *moveGroup { return &moveGroup{side: newSide(), now: &w.now, ahead: ahead} }
	w.stays, w.home, w.others = group(0), group(time.Minute), []*moveGroup{group(-3 * time.Minute), group(time.Hour)}
	w.hasPriorities = w.oneIn(2)
	s := w.randomSettings()
	w.log = append(w.log, fmt.Sprintf("seed %d, %+v", seed, s))
	w.submit("create", AppendCreate(nil, 1, s))
	return w
}

func (w *twins) oneIn(n int) bool { return w.random.IntN(n) == 0 }

func (w *twins) seconds(most int) time.Duration {
	return time.Duration(w.random.IntN(most+1)) * time.Second
}

func (w *twins) randomSettings() Settings {
	s := Settings{Vhost: "/", Name: "q", DeliveryLimit: 1, Overflow: Overflow(w.random.IntN(3))}
	for _, set := range []func(){
		func() { s.Expires, s.MessageTTL = true, w.seconds(30) },
		func() { s.LimitsDeliveries = true },
		func() { s.LimitsLength, s.MaxLength = true, 8 },
		func() { s.LimitsBytes, s.MaxBytes = true, 20 },
		func() { s.MaxPriority = 3 },
		func() { s.QuorumPriorities = s.MaxPriority == 0 },
		func() { s.Retry = Retry{AfterFailure: true, Min: 2 * time.Second, Max: time.Minute, Multiplier: 2} },
		func() { s.Deduplication = Deduplication{Header: "k"} },
		func() { s.Deduplication = Deduplication{Header: "k", Size: 5, TTL: w.seconds(9)} },
	} {
		if w.oneIn(4) {
			set()
		}
	}
	if !w.hasPriorities && w.oneIn(2) {
		s.GroupHeader = "k"
	}
	return s
}

// compare takes one step in both groups, and demands the same result and the same state.
func (w *twins) compare(what string, step func(*moveGroup) any) {
	w.t.Helper()
	want, got := fmt.Sprintf("%+v", step(w.stays)), fmt.Sprintf("%+v", step(w.home))
	w.log = append(w.log, what+": "+want)
	if got == want {
		want, got = w.stays.describe(), w.home.describe()
	}
	if got != want {
		w.t.Fatalf("%s\nthe moving queue has\n%s\nwant, as its twin\n%s", strings.Join(w.log, "\n"), got, want)
	}
	if off := time.Duration(w.home.local(w.home.m.Oldest(1)) - w.stays.m.Oldest(1)).Abs(); off > 2*time.Duration(ageStep) {
		w.t.Fatalf("%s\nthe age of the oldest message is off by %v, want that of the twin", strings.Join(w.log, "\n"), off)
	}
}

func (w *twins) submit(what string, ops []byte) {
	w.t.Helper()
	w.compare(what, func(g *moveGroup) any {
		fx := g.submit(ops)
		return []any{fx.Results[0].Ops, fx.Deduplicated, fx.Duplicates}
	})
}

func (w *twins) publish() {
	w.published++
	var ops []byte
	earlier := 1 + w.random.Uint64N(12)
	switch w.random.IntN(6) {
	case 0:
		ops = AppendProducerSequence(ops, "/", "", []byte("p"), earlier)
	case 1:
		ops = AppendDeadLetter(ops, Death{Stream: 5, Sequence: earlier, At: int64(w.now)}, 0)
	case 2:
		ops = AppendTracked(ops, 6, 0)
		ops = AppendProducerSequence(ops, "/", "u", []byte("device"), earlier)
	case 3:
		ops = AppendDelay(ops, Delay{For: time.Second + w.seconds(20), Stamp: w.random.Uint64N(3), Dated: true})
	}
	if w.hasPriorities && w.oneIn(2) {
		ops = AppendPriority(ops, uint8(w.random.IntN(6)))
	}
	properties := amqp.Properties{Headers: amqp.Table{"k": w.random.Int32N(12)}}
	content := (&entry.Content{Properties: properties.Append(nil), Body: fmt.Append(nil, w.published)}).Append(nil)
	if w.oneIn(4) {
		ops = AppendEnqueueExpiring(ops, w.seconds(20), []entry.QueueID{1}, len(content))
	} else {
		ops = AppendEnqueue(ops, []entry.QueueID{1}, len(content))
	}
	w.submit(fmt.Sprintf("publish %d (%x)", w.published, ops), append(ops, content...))
}

func (w *twins) get() {
	var got Delivery
	w.compare("get", func(g *moveGroup) any {
		var found bool
		if got, _, found = g.d.Get(1, client, false); !found {
			return nil
		}
		return []any{got.Message, got.Deliveries, got.Acquired, got.Redelivered, got.Annotations, g.contents[got.Ref]}
	})
	if got.Message != 0 {
		w.held = append(w.held, got.Message)
	}
}

// take removes a random element from a list that has one.
func (w *twins) take(list *[]entry.MessageID) []entry.Range {
	i := w.random.IntN(len(*list))
	id := (*list)[i]
	*list = slices.Delete(*list, i, i+1)
	return one(id)
}

func (w *twins) settle() {
	id := w.take(&w.held)
	switch w.random.IntN(4) {
	case 0:
		w.compare("ack", func(g *moveGroup) any { return g.d.Settle(client, 1, id) })
		w.submit(fmt.Sprint("settle", id), AppendSettle(nil, 1, id))
	case 1:
		w.compare("reject", func(g *moveGroup) any { return g.d.Reject(client, 1, id) })
		w.die(Rejected, id)
	default:
		w.compare("nack", func(g *moveGroup) any { return g.d.Requeue(client, 1, id) })
		ops := AppendAnnotate(nil, 1, id[0].First, annotation("x-a", "\x41"))
		w.submit(fmt.Sprint("return", id), AppendReturn(ops, 1, Nacked, id))
	}
}

func (w *twins) die(why Cause, ranges []entry.Range) {
	w.submit(fmt.Sprint("die", ranges), AppendDie(nil, 1, why, 9, w.deaths+1, ranges))
	for _, r := range ranges {
		for id := r.First; id <= r.Last; id++ {
			w.dead, w.deaths = append(w.dead, id), w.deaths+1
		}
	}
}

// lead does what a leader does after each round.
func (w *twins) lead() {
	w.compare("due", func(g *moveGroup) any {
		g.d.AdvanceClock(g.clock())
		g.submit(g.d.AppendDue(nil))
		return nil
	})
	var removed [causeCount][]entry.Range
	w.compare("removable", func(g *moveGroup) any {
		g.d.Removable(func(_ entry.QueueID, why Cause, ranges []entry.Range) { g.removable[why] = ranges })
		removed, g.removable = g.removable, [causeCount][]entry.Range{}
		for _, ranges := range removed {
			slices.SortFunc(ranges, func(a, b entry.Range) int { return cmp.Compare(a.First, b.First) })
		}
		return removed
	})
	for why, ranges := range removed {
		if len(ranges) > 0 {
			w.die(Cause(why), ranges)
		}
	}
	w.compare("report", func(g *moveGroup) any {
		info, _ := g.m.Queue(1)
		ops := g.d.AppendUnackedReports(nil)
		for _, l := range append(info.Lower, info.Level) {
			ops = AppendReserve(ops, 1, l.Last)
		}
		g.submit(ops)
		return []uint64{g.d.Ready(1), g.d.Unacked(1)}
	})
}

func (w *twins) work(steps int) {
	for range steps {
		switch n := w.random.IntN(40); {
		case n < 17:
			w.publish()
		case n < 25:
			w.get()
		case n < 31 && len(w.held) > 0:
			w.settle()
		case n < 34 && len(w.dead) > 0:
			w.submit("dead-lettered", AppendSettle(nil, 1, w.take(&w.dead)))
		case n == 34:
			s := w.randomSettings()
			// A new leader looks for messages above a lowered limit at once, and the present one only at their next requeue.
			s.LimitsDeliveries = s.LimitsDeliveries && w.stays.m.queues.find(1).settings.LimitsDeliveries
			w.submit(fmt.Sprintf("configure %+v", s), AppendConfigure(nil, 1, s))
		default:
			w.now += w.seconds(3)
			w.log = append(w.log, fmt.Sprint("at ", w.now))
		}
		w.lead()
	}
}

// move moves the queue, or cancels the move at the last moment. Both queues are in use while the contents are copied.
func (w *twins) move() {
	i := w.random.IntN(len(w.others))
	from, to := w.home, w.others[i]
	w.epoch += 3
	copying, hold := w.epoch, w.epoch+1
	copied := make(map[entry.MessageID]entry.MessageID)
	for range w.random.IntN(3) {
		to.submit(from.copyOps(copying, copied))
		to.check(w.t)
		to.changeLeader()
		w.work(4)
	}
	from.submit(AppendFreeze(nil, 1, hold))
	from.check(w.t)
	rest := from.copyOps(copying, copied)
	if w.oneIn(2) { // Otherwise one entry has both the last contents and the handover.
		to.submit(rest)
		rest = nil
	}
	if code := to.codeAt(append(rest, from.handOverOp(copying)...)); code != OK {
		w.t.Fatalf("%s\nthe handover fails with %v", strings.Join(w.log, "\n"), code)
	}
	to.check(w.t)
	w.log = append(w.log, fmt.Sprint("handed over to the group that is ahead by ", to.ahead))
	if w.oneIn(5) {
		from.submit(AppendUnseal(nil, 1, hold+1))
		to.submit(AppendVacate(nil, 1, hold+1))
		to.expectNothingLeft(w.t)
		w.compare("cancelled", func(*moveGroup) any { return nil })
		return
	}
	w.home, w.others[i] = to, from
	w.open(hold)
	if !w.oneIn(3) { // Otherwise the frozen queue stays, until the queue comes back.
		from.submit(AppendVacate(nil, 1, hold))
		from.expectNothingLeft(w.t)
	}
}

// open lets the new group serve. One unacked message may stay unreported, as if its broker had failed.
func (w *twins) open(hold uint64) {
	to := w.home
	if w.oneIn(2) {
		to.changeLeader()
	} else {
		to.moving().InheritDead()
	}
	var lost []entry.Range
	if len(w.held) > 0 && w.oneIn(3) {
		lost = w.take(&w.held)
		w.stays.d.Requeue(client, 1, lost)
		w.stays.submit(AppendReturn(nil, 1, Released, lost))
	}
	for _, id := range w.held {
		if refused := to.d.RestoreUnacked(0, client, 1, one(id)); len(refused) > 0 {
			w.t.Fatalf("%s\nthe new group refuses the report of message %d", strings.Join(w.log, "\n"), id)
		}
	}
	unreported := to.moving().Unreported()
	if !slices.Equal(unreported, lost) {
		w.t.Fatalf("%s\nthe messages %v are unreported, want %v", strings.Join(w.log, "\n"), unreported, lost)
	}
	to.submit(AppendArrived(AppendReturn(AppendInEpoch(nil, 1, hold), 1, Released, unreported), 1))
	to.check(w.t)
	w.lead()
}

func TestAMovingQueueBehavesLikeATwinThatStays(t *testing.T) {
	for seed := range uint64(16) {
		w := newTwins(t, seed)
		for range 5 {
			w.work(w.random.IntN(25))
			w.move()
		}
		w.work(20)
		w.home.check(t)
	}
}
