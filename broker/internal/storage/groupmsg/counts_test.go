package groupmsg

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

func TestBrokersExchangeTheCountsThatBothKnow(t *testing.T) {
	const fieldsOf070 = 43
	all := someCounts
	all.Delayed, all.DueIn, all.Events = 14, 15, figures.Events{Deduplicated: 16, Retried: 17, ConsumerTimeouts: 18}
	all.HeldKeys, all.OverDeliveryLimit = 19, 20
	all.GetsDeadLetters, all.DeadLettered, all.ExtraMemory, all.GotNothing = true, 21, 37, 40
	all.Removed, all.Discarded = figures.Removed{22, 23, 24, 25, 26, 27, 28, 29, 30, 31}, figures.Discarded{32, 33, 34, 35, 36}
	older := all
	all.SkippedOffsets, all.Removed[figures.Damaged] = 41, 42
	for known, want := range map[uint64]QueueCounts{fieldsOf070: older, countFields: all, countFields + 1: all} {
		request, got := CountNow{Queues: []entry.QueueID{2, 3}, known: known}, make([]QueueCounts, 2)
		err := request.Answer(func(entry.QueueID) QueueCounts { return all }).Counts(got)
		if err != nil || got[0] != want || got[1] != want {
			t.Errorf("a broker that knows %d counts got %+v (error: %v), want %+v twice", known, got, err, want)
		}
	}
}

func TestEachCountKeepsItsReleasedPlace(t *testing.T) {
	want := QueueCounts{
		Ready: 0, Unacked: 1, Consumers: 2, Bytes: 3, Published: 4, Number: 11, Oldest: 12, Delayed: 13, DueIn: 14,
		GetsDeadLetters: true, FirstOffset: 38, Segments: 39, Gauges: figures.Gauges{HeldKeys: 18, ExtraMemory: 37},
		QueueTraffic: QueueTraffic{Delivered: 5, DeliveredNoAck: 6, Redelivered: 7, Got: 8, Acked: 9, GotNoAck: 10},
	}
	want.Events = figures.Events{
		Deduplicated: 15, Retried: 16, ConsumerTimeouts: 17, OverDeliveryLimit: 19,
		Removed: figures.Removed{22, 23, 24, 25, 26, 27, 28, 29, 30, 31},
		Fates:   figures.Fates{DeadLettered: 21, Discarded: figures.Discarded{32, 33, 34, 35, 36}},
	}
	reply := NewReply(nil)
	for place := range uint64(40) {
		reply.packed.numbers = append(reply.packed.numbers, place)
	}
	var got [1]QueueCounts
	if err := reply.Counts(got[:]); err != nil || got[0] != want {
		t.Errorf("the places are %+v (error: %v), want %+v", got[0], err, want)
	}
}
