package queue

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"pgregory.net/rapid"
)

// act performs one random broker action.
func (w *dispatchModel) act(t *rapid.T) {
	ch, q := ChannelID(1+die(t, 4)), entry.QueueID(1+die(t, 5))
	switch die(t, 32) {
	case 0, 1, 2:
		var ops []byte
		for range 1 + die(t, 30) {
			to := []entry.QueueID{entry.QueueID(1 + die(t, 6))}
			body := "xxxx"[:die(t, 4)]
			if priority := die(t, 5); priority > 0 {
				ops = AppendPriority(ops, uint8(priority))
			}
			if die(t, 3) == 0 {
				ops = AppendEnqueueExpiring(ops, lifetimes[die(t, len(lifetimes))], to, len(body))
			} else {
				ops = AppendEnqueue(ops, to, len(body))
			}
			ops = append(ops, body...)
		}
		w.propose(ops)
	case 3:
		w.attach(t, ch, q)
	case 4:
		id := ConsumerID(die(t, int(w.nextID)+1))
		w.d.Detach(id)
		delete(w.specs, id)
	case 5:
		w.prefetches[ch] = limits[die(t, len(limits))]
		w.d.SetChannelPrefetch(ch, w.prefetches[ch])
	case 6, 7:
		id, n := ConsumerID(die(t, int(w.nextID)+1)), uint32(1+die(t, 9))
		w.d.Credit(id, n)
		w.unwrittenCount[id] -= min(n, w.unwrittenCount[id])
	case 8, 9, 10, 11:
		w.settle(t, ch, q, w.drawUnacked(t, ch, q))
	case 12:
		w.get(t, q, ch)
	case 13:
		want, got := w.close(ch), w.d.CloseChannel(ch)
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("channel %d held the messages %v, want %v", ch, got, want)
		}
		for _, c := range got {
			w.propose(AppendRequeue(nil, c.Queue, c.Ranges))
		}
	case 14, 15, 16:
		for range 1 + die(t, 4) {
			w.commit()
		}
		if die(t, 2) == 1 {
			w.dispatch(t)
		}
	case 17:
		w.rare(t, q)
	case 18:
		w.dispatch(t)
	case 19:
		w.d.dispatchOnly(q, func(d Delivery) { w.deliver(t, d) })
	case 22, 23:
		w.breakLink(t, ch)
	case 24, 25:
		w.resubmit(t, q)
	case 26, 27:
		w.pause(t)
	case 28, 29:
		w.write(t)
	case 30, 31:
		w.claim(t, q)
	case 20, 21:
		w.now += int64(die(t, 4)) * int64(time.Millisecond)
		w.d.AdvanceClock(w.now)
	}
}

// claim calls Claim for some messages. If the queue already has claimed messages, claim instead
// settles or unclaims those messages.
func (w *dispatchModel) claim(t *rapid.T, q entry.QueueID) {
	if w.given[q] == nil {
		return
	}
	if claimed := w.claimed[q]; len(claimed) > 0 {
		delete(w.claimed, q)
		if die(t, 2) == 0 {
			w.propose(AppendSettle(nil, q, claimed))
			return
		}
		w.d.Unclaim(q, claimed)
		for _, r := range claimed {
			for id := r.First; id <= r.Last; id++ {
				delete(w.given[q], id)
			}
		}
		w.removeRequeued(q) // Requeues by earlier leaders may have put the unclaimed messages over the delivery limit.
		return
	}
	var asked, want []entry.Range
	for _, m := range w.ready(q) {
		if die(t, 2) == 0 {
			asked = entry.AppendID(asked, m.ID)
			if m.Deliveries != droppedCount {
				want = entry.AppendID(want, m.ID)
				w.given[q][m.ID] = &modelDelivery{settling: true, why: figures.Moved}
			}
		}
	}
	got := w.d.Claim(q, asked)
	if !slices.Equal(got, want) {
		t.Fatalf("Claim returned %v for the requested messages %v, want %v", got, asked, want)
	}
	w.claimed[q] = got
}

// pause pauses a consumer, or ends one of the consumer's pauses.
func (w *dispatchModel) pause(t *rapid.T) {
	id := ConsumerID(die(t, int(w.nextID)+1))
	switch _, attached := w.specs[id]; {
	case w.pauses[id] > 0 && die(t, 3) > 0:
		w.pauses[id]--
		w.d.Unpause(id)
	case attached:
		w.pauses[id]++
		w.d.Pause(id)
	}
}

func (w *dispatchModel) attach(t *rapid.T, ch ChannelID, q entry.QueueID) {
	c := Consumer{
		ID:           w.nextID + 1,
		Queue:        q,
		Channel:      ch,
		NoAck:        die(t, 5) == 4,
		Exclusive:    die(t, 9) == 8,
		Prefetch:     limits[die(t, len(limits))],
		MaxUnwritten: limits[die(t, len(limits))],
		Priority:     []int32{0, 0, 0, 5, -1}[die(t, 5)],
	}
	var want error
	for _, other := range w.specs {
		if other.Queue == c.Queue && (other.Exclusive || c.Exclusive) {
			want = ErrExclusiveUse
		}
	}
	if info, _ := w.m.Queue(c.Queue); info.Settings.SingleActive && c.Exclusive {
		want = ErrExclusiveUse
	}
	if w.given[c.Queue] == nil {
		want = ErrNoQueue
	}
	if got := w.d.Attach(c); got != want {
		t.Fatalf("Attach(%+v) = %v, want %v", c, got, want)
	}
	if want == nil {
		w.nextID++
		c.Precedence = w.d.Precedence(c.ID)
		w.specs[c.ID] = c
		w.unwrittenCount[c.ID] = 0
		if w.d.Attach(c) != ErrConsumer {
			t.Fatalf("a second Attach of %+v did not return ErrConsumer", c)
		}
	}
}

func (w *dispatchModel) get(t *rapid.T, q entry.QueueID, ch ChannelID) {
	noAck := die(t, 2) == 1
	w.removeExpired(q, 0)
	if !noAck && w.getLostAnswer(t, q, ch) {
		return
	}
	before := len(w.ready(q))
	if info, _ := w.m.Queue(q); before > 0 && levelIn(info, w.ready(q)[0].ID).HighWater < w.ready(q)[0].ID {
		if _, remaining, ok := w.d.Get(q, ch, noAck); ok || remaining != uint64(before) || !w.awaitsReserve(q, w.ready(q)[0].ID) {
			t.Fatalf("Get above the high-water mark returned ok = %v with %d remaining, want false with %d remaining and a pending Reserve", ok, remaining, before)
		}
		return
	}
	d, remaining, ok := w.d.Get(q, ch, noAck)
	if ok != (before > 0) || (ok && remaining != uint64(before-1)) {
		t.Fatalf("Get returned ok = %v and left %d of %d ready messages, want it to take one message if any is ready", ok, remaining, before)
	}
	if !ok {
		return
	}
	w.check(t, d)
	if d.Consumer != 0 || d.Channel != ch || d.NoAck != noAck {
		t.Fatalf("Get on channel %d returned %+v, want that channel, no consumer and the requested NoAck", ch, d)
	}
	w.given[q][d.Message] = &modelDelivery{channel: ch, settling: noAck}
	if noAck {
		w.given[q][d.Message].why = figures.TakenWithoutAck
		w.unwritten = append(w.unwritten, d)
	}
}

// getLostAnswer checks whether the answer to an earlier Get was lost. If so, it expects the next Get
// to repeat that answer.
func (w *dispatchModel) getLostAnswer(t *rapid.T, q entry.QueueID, ch ChannelID) bool {
	for len(w.lostAnswers[ch][q]) > 0 {
		id := w.lostAnswers[ch][q][0]
		w.lostAnswers[ch][q] = w.lostAnswers[ch][q][1:]
		if one := w.given[q][id]; one == nil || one.channel != ch || one.settling || one.consumer != 0 {
			continue
		}
		d, remaining, ok := w.d.Get(q, ch, false)
		if !ok || d.Message != id || d.Channel != ch || d.Consumer != 0 || remaining != uint64(len(w.ready(q))) {
			t.Fatalf("Get returned ok = %v and delivery %+v with %d remaining, want the lost message %d", ok, d, remaining, id)
		}
		return true
	}
	return false
}

// breakLink suspends a channel. If the channel is already suspended, breakLink resumes the channel
// as if some of its deliveries had been lost.
func (w *dispatchModel) breakLink(t *rapid.T, ch ChannelID) {
	if w.d.channels[ch] == nil {
		return
	}
	if !w.suspended[ch] {
		if die(t, 4) == 0 {
			w.suspended[ch] = true
			w.d.Suspend(ch)
		}
		return
	}
	delete(w.suspended, ch)
	delete(w.lostAnswers, ch)
	salt := uint64(die(t, 1<<20))
	has := func(id entry.MessageID) bool { return (uint64(id)+salt)*2654435761>>7&1 == 0 }
	var again []string
	returned := map[entry.QueueID][]entry.Range{}
	for q := entry.QueueID(1); q < 30; q++ {
		for _, id := range slices.Sorted(maps.Keys(w.given[q])) {
			one := w.given[q][id]
			spec, attached := w.specs[one.consumer]
			switch {
			case one.channel != ch || one.settling || has(id):
			case one.consumer == 0:
				if w.lostAnswers[ch] == nil {
					w.lostAnswers[ch] = map[entry.QueueID][]entry.MessageID{}
				}
				w.lostAnswers[ch][q] = append(w.lostAnswers[ch][q], id)
			case !attached:
				one.settling, one.requeuing = true, true
				returned[q] = entry.AppendID(returned[q], id)
			default:
				w.unwrittenCount[spec.ID]++
				again = append(again, fmt.Sprint(q, id, spec.ID))
			}
		}
	}
	var got []string
	changes := w.d.Resume([]ChannelID{ch}, func(_ ChannelID, _ entry.QueueID, id entry.MessageID) bool { return has(id) }, func(d Delivery) {
		got = append(got, fmt.Sprint(d.Queue, d.Message, d.Consumer))
	})
	if !slices.Equal(got, again) {
		t.Fatalf("channel %d: Resume resent %v, want %v", ch, got, again)
	}
	if len(changes) != len(returned) {
		t.Fatalf("Resume requeued %v, want %v", changes, returned)
	}
	for _, c := range changes {
		if !slices.Equal(c.Ranges, returned[c.Queue]) {
			t.Fatalf("Resume requeued %v, want %v", changes, returned)
		}
		w.propose(AppendRequeue(nil, c.Queue, c.Ranges))
	}
}

// rare performs a rare action: a purge, a reserve, a queue deletion or a change of leader.
func (w *dispatchModel) rare(t *rapid.T, q entry.QueueID) {
	switch die(t, 15) {
	case 13:
		w.propose(w.d.AppendUnackedReports(nil))
	case 14:
		w.reportUnacked(t)
	case 12:
		w.propose(AppendMarkRedelivered(nil, q))
	case 0, 1, 2, 3:
		upto, except := w.d.PurgeArguments(q)
		w.propose(AppendPurge(nil, q, upto, except))
	case 4, 5, 6, 7:
		w.propose(w.d.AppendReserves(nil))
	case 8:
		if die(t, 2) == 0 {
			w.propose(AppendDelete(nil, q, false))
			return
		}
		var want []entry.Range
		for _, id := range slices.Sorted(maps.Keys(w.given[q])) {
			if !w.given[q][id].requeuing {
				want = entry.AppendID(want, id)
			}
		}
		unready := w.d.NotReady(q)
		if !slices.Equal(unready, want) {
			t.Fatalf("NotReady(%d) = %v, want %v", q, unready, want)
		}
		w.propose(AppendDeleteEmpty(nil, q, unready))
	case 9, 10, 11:
		w.write(t) // Complete the no-ack deliveries before the leader changes.
		for len(w.proposed) > 0 {
			w.commit()
		}
		w.d.NewlyActive(func(ConsumerID) {})
		for id, c := range w.specs { // Remember each consumer's precedence, as its gateway would.
			c.Precedence = w.d.Precedence(id)
			w.specs[id] = c
		}
		held := maps.Clone(w.given)
		specs := w.specs // The call of w.lead below replaces w.specs.
		told := die(t, 2) == 1
		if !told {
			w.apply(AppendMarkRedelivered(nil, 0))
		}
		w.m = restored(t, w.m)
		w.lead()
		if told {
			w.restoreUnacked(t, held, specs)
		}
		w.recovered()
		w.removeInherited()
	}
}

// recovered ends a recovery. A ready message that precedes a delivered one now counts as redelivered.
func (w *dispatchModel) recovered() {
	w.d.Recovered()
	for _, q := range w.m.Queues() {
		info, _ := w.m.Queue(q)
		fresh := make(map[entry.MessageID]bool)
		for _, m := range w.ready(q) {
			fresh[m.ID] = m.Deliveries == 0 || m.Deliveries == droppedCount
		}
		w.redeliverUpTo[q] = map[entry.MessageID]entry.MessageID{}
		for rank := range entry.MessageID(len(info.Lower) + 1) {
			l := levelIn(info, rank<<54)
			for id := rank<<54 + 1; id <= min(l.HighWater, l.Last); id++ {
				if !fresh[id] {
					w.redeliverUpTo[q][rank] = id
				}
			}
		}
	}
}

// restoreUnacked reattaches the old leader's consumers and restores their unacked messages.
func (w *dispatchModel) restoreUnacked(t *rapid.T, held map[entry.QueueID]map[entry.MessageID]*modelDelivery, specs map[ConsumerID]Consumer) {
	ids := slices.Sorted(maps.Keys(specs))
	for len(ids) > 0 { // Reattach in random order.
		at := die(t, len(ids))
		id := ids[at]
		ids = slices.Delete(ids, at, at+1)
		if err := w.d.Attach(specs[id]); err != nil {
			t.Fatalf("reattaching a consumer: %v", err)
		}
		w.specs[id] = specs[id]
	}
	for q, all := range held {
		for _, id := range slices.Sorted(maps.Keys(all)) {
			one := all[id]
			if one.settling {
				continue
			}
			if die(t, 8) == 1 { // The delivery was lost in transit.
				delete(w.firstTime[q], id)
				continue
			}
			if _, ok := specs[one.consumer]; !ok {
				one.consumer, one.counts = 0, false
			}
			w.d.RestoreUnacked(one.consumer, one.channel, q, []entry.Range{{First: id, Last: id}})
			w.given[q][id] = one
		}
	}
}

// drawUnacked picks random messages, and prefers messages that the channel holds.
func (w *dispatchModel) drawUnacked(t *rapid.T, ch ChannelID, q entry.QueueID) []entry.Range {
	var ids []entry.MessageID
	for id, one := range w.given[q] {
		if one.channel == ch && !one.settling {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	if len(ids) == 0 {
		return []entry.Range{{First: 1, Last: 3}}
	}
	var ranges []entry.Range
	first, step := die(t, len(ids)), 1+die(t, 3)
	for i := first; i < len(ids) && len(ranges) < 5; i += step {
		ranges = entry.AppendID(ranges, ids[i])
	}
	return ranges
}

// settle settles or requeues messages on a channel. Like a broker, it proposes ops only for the
// messages that the channel holds.
func (w *dispatchModel) settle(t *rapid.T, ch ChannelID, q entry.QueueID, ranges []entry.Range) {
	want, back := uint64(0), die(t, 2) == 1
	why := []figures.Removal{figures.Acked, figures.TakenWithoutAck, figures.Rejected}[die(t, 3)]
	var mine []entry.Range
	for _, id := range slices.Sorted(maps.Keys(w.given[q])) {
		if one := w.given[q][id]; within(ranges, id) && one.channel == ch && !one.settling {
			one.settling, one.requeuing, one.why = true, back, why
			mine = append(mine, entry.Range{First: id, Last: id})
			want++
		} else if within(ranges, id) && !back && one.settling && !one.requeuing && one.why == figures.Acked {
			one.why = why // The ack may be a resubmitted op, whose reason comes now.
		}
	}
	tell := func(ch ChannelID, q entry.QueueID, ranges []entry.Range) uint64 {
		return w.d.SettleAs(ch, q, ranges, why)
	}
	if back {
		tell = w.d.Requeue
	}
	if got := tell(ch, q, ranges); got != want {
		t.Fatalf("the dispatcher settled or requeued %d messages of the ranges %v, want %d", got, ranges, want)
	}
	if back {
		w.propose(AppendRequeue(nil, q, mine))
	} else {
		w.propose(AppendSettle(nil, q, mine))
	}
}

// resubmit proposes an op that was already submitted to an earlier leader. A Requeue may refer to
// messages that another channel now holds or has settled. A Settle never refers to such messages,
// because the Settle would have been applied before those messages were redelivered.
func (w *dispatchModel) resubmit(t *rapid.T, q entry.QueueID) {
	info, ok := w.m.Queue(q)
	if !ok {
		return
	}
	var ranges []entry.Range
	back := die(t, 2) == 1
	rank := entry.MessageID(die(t, len(info.Lower)+1))
	last := levelIn(info, rank<<54).Last
	for id, step := rank<<54+entry.MessageID(1+die(t, int(last-rank<<54)+1)), 1+die(t, 3); id <= last && len(ranges) < 5; id += entry.MessageID(step) {
		if one := w.given[q][id]; back || one == nil || !one.settling || one.requeuing {
			ranges = entry.AppendID(ranges, id)
		}
	}
	if back {
		w.propose(AppendRequeue(nil, q, ranges))
		return
	}
	ops := AppendSettle(nil, q, ranges)
	w.d.Resubmitted(ops)
	w.propose(ops)
	for _, m := range w.ready(q) {
		if within(ranges, m.ID) {
			w.given[q][m.ID] = &modelDelivery{settling: true}
		}
	}
	for id, one := range w.given[q] {
		if one.requeuing && within(ranges, id) {
			one.requeuing, one.why = false, figures.Acked
		}
	}
}

// write completes the pending no-ack deliveries. Each one is either settled or lost in transit.
func (w *dispatchModel) write(t *rapid.T) {
	for _, d := range w.unwritten {
		one := []entry.Range{{First: d.Message, Last: d.Message}}
		if die(t, 2) == 1 {
			w.propose(AppendSettle(nil, d.Queue, one))
			continue
		}
		w.d.RequeueUndelivered(d.Queue, one)
		w.propose(AppendRequeue(nil, d.Queue, one))
		if lost := w.given[d.Queue][d.Message]; lost != nil {
			lost.requeuing = true
		}
	}
	w.unwritten = nil
}
