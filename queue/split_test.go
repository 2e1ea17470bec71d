package queue

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestWhichOpsNameTheirQueue(t *testing.T) {
	for want, list := range map[bool][][]byte{
		true: {
			enqueueText(nil, "a", 1, 2), AppendEnqueueExpiring(nil, time.Second, []entry.QueueID{2}, 0), publishes([]entry.QueueID{2}, "p", 1),
			letter(Death{1, 1, 1}, 0, 2), enqueueText(AppendRestored(nil, new(Backlogged)), "a", 2),
			AppendSettle(AppendSettle(nil, 1, one(1)), 2, one(1)), AppendSettleIfStored(nil, 2, one(1)), AppendRequeue(nil, 2, one(1)),
			AppendReturn(nil, 2, Nacked, one(1)), AppendAnnotate(nil, 2, 1, annotation("x-a", "\x41")),
			AppendEndDelays(nil, 2, CancelAll, one(FirstDelayed)), AppendDeleteOwn(nil, 2, 1), AppendRemember(nil, &SeenKeys{Queue: 2}, 0),
		},
		false: {
			nil, enqueueText(nil, "a", 1, 3), AppendSettle(nil, 1, one(2)), enqueueText(AppendRelocated(nil, 1, 0, false), "a", 2),
			AppendCreate(nil, 2, Settings{}), AppendFreeze(nil, 2, 1), AppendUnseal(nil, 2, 1), AppendVacate(nil, 2, 1),
			AppendCopy(nil, 2, 1, 1, 0), AppendArrived(AppendInEpoch(nil, 2, 1), 2),
		},
	} {
		for i, ops := range list {
			must(checkOps(ops))
			if got := NamesQueue(ops, func(q entry.QueueID) bool { return q == 2 }); got != want {
				t.Errorf("case %d: NamesQueue returns %t, want %t", i, got, want)
			}
		}
	}
}

func TestSplitGivesEachPlaceItsOpsInOrder(t *testing.T) {
	publish := func(to ...entry.QueueID) []byte {
		return enqueueText(AppendPriority(AppendDelay(nil, Delay{For: time.Second}), 3), "body", to...)
	}
	numbered := func(to ...entry.QueueID) []byte { return publishes(to, "p", 7) }
	ack, nack, freeze := AppendSettle(nil, 2, one(1)), AppendReturn(nil, 1, Nacked, one(1)), AppendFreeze(nil, 2, 5)
	ops := slices.Concat(publish(2, 1, 3, 4), ack, numbered(1, 2, 3), AppendSettleIfStored(nil, 1, one(2)), nack, freeze, publish(2), numbered(1))
	places := map[entry.QueueID]string{2: "b", 3: "c", 4: "b"}
	parts, skipped := Split(ops, func(q entry.QueueID) string { return places[q] })
	want := []*Part[string]{
		{"b", slices.Concat(publish(2, 4), ack, publish(2)), []int{0, 1, 6}, false},
		{"", slices.Concat(publish(1), nack, freeze, numbered(1)), []int{0, 4, 5, 7}, false},
		{"c", publish(3), []int{0}, false},
		{"b", numbered(1, 2, 3), []int{2}, true},
	}
	if len(parts) != len(want) {
		t.Fatalf("got %d parts, want %d", len(parts), len(want))
	}
	for i := range want {
		if !reflect.DeepEqual(parts[i], want[i]) {
			t.Errorf("part %d is %+v, want %+v", i, parts[i], want[i])
		}
	}
	if want := []OpResult{{Op: 3, Kind: SettleIfStored, Code: Skipped}}; !slices.Equal(skipped, want) {
		t.Errorf("the results are %+v, want %+v", skipped, want)
	}
}
