package queue

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Messages 2 and 3 have only the level's mark, because a lost broker had delivered them. A client holds
// message 1 during the relocation, and requeues it in the former group. Message 4 was never delivered.
func TestRelocatedMessagesKeepTheirRedeliveredFlags(t *testing.T) {
	type carried struct {
		id          entry.MessageID
		deliveries  uint32
		redelivered bool
	}
	requeued, second, third, fresh := carried{1, 1, true}, carried{2, 0, true}, carried{3, 0, true}, carried{4, 0, false}
	late := carried{5, 0, true} // The former group has got this one after the op Adopt.
	for _, order := range [][]carried{
		{requeued, second, third, fresh, late},
		{second, third, fresh, late, requeued},
		{third, fresh, requeued, late, second},
	} {
		for _, lostBeforeAdopt := range []bool{false, true} {
			old, now := newSide(), newSide()
			enqueue := append(AppendEnqueue(nil, []entry.QueueID{relocatedQueue}, 1), 'm')
			old.apply(0, AppendCreate(nil, relocatedQueue, Settings{Vhost: "/", Name: "q"}))
			old.apply(0, slices.Repeat(enqueue, 4))
			if lostBeforeAdopt {
				old.apply(0, AppendMarkRedelivered(AppendReserve(nil, relocatedQueue, 3), relocatedQueue))
			}
			adopt, _ := old.m.AppendAdopt(nil, relocatedQueue, 7)
			now.apply(0, adopt)
			for _, m := range order {
				now.apply(0, append(AppendRelocated(nil, m.id, m.deliveries, m.redelivered), enqueue...))
			}
			now.apply(0, AppendArrived(nil, relocatedQueue))

			must(now.d.Attach(Consumer{ID: 1, Channel: client, Queue: relocatedQueue}))
			var flags []bool
			for _, d := range now.dispatch() {
				flags = append(flags, d.Redelivered)
			}
			if want := []bool{true, true, true, false, true}; !slices.Equal(flags, want) {
				t.Errorf("after the arrivals %v, the redelivered flags are %v, want %v", order, flags, want)
			}
		}
	}
}
