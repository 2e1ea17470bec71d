package queue

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestOrderKeysCompareByValue(t *testing.T) {
	hash := func(key any) uint64 { return hashOrderKey(keyedContent(key), "key") }
	for _, same := range []any{int8(7), uint16(7), int32(7), int64(7), []byte("7")} {
		if hash(same) != hash("7") {
			t.Errorf("%T(7) is another key than the text 7, want the same", same)
		}
	}
	if hash(nil) != noKey || hashOrderKey([]byte{200}, "key") != noKey || hash("") == noKey {
		t.Error("want no key without the header and in a malformed content, and a key for an empty text")
	}
	if got, want := hash("a"), uint64(0xaf63dc4c8601ec8c); got != want {
		t.Errorf("the key a has the hash %x, want %x as in existing checkpoints", got, want)
	}
}

// hotKey returns a queue with n messages of one key, then one of another key, and two consumers
// with a prefetch of 1.
func hotKey(n int, settings Settings) *side {
	settings.GroupHeader = "key"
	s := sideWith(settings)
	var ops []byte
	for range 1000 {
		ops = appendKeyed(ops, "hot")
	}
	for range n / 1000 {
		s.m.applyOps(1, ops)
	}
	s.apply(1, appendKeyed(nil, "other"))
	for id := range ConsumerID(2) {
		must(s.d.Attach(Consumer{ID: id + 1, Channel: ChannelID(id + 1), Queue: 1, Prefetch: 1}))
	}
	return s
}

func TestAHotKeyBlocksNeitherOtherKeysNorTheGroup(t *testing.T) {
	const n = 50_000
	s := hotKey(n, Settings{})
	var given []Delivery
	for round, top := 0, &s.d.open(1).top; len(given) < 2; round++ {
		before := top.scanned
		s.d.DispatchPending(func(d Delivery) { given = append(given, d) })
		if top.scanned-before > maxMargin+1 || round > 2*n/maxMargin {
			t.Fatalf("dispatch %d scans %d messages, want few dispatches of at most %d", round, top.scanned-before, maxMargin)
		}
		s.apply(1, s.d.AppendReserves(nil))
	}
	if given[0].Message != 1 || given[1].Message != n+1 {
		t.Errorf("the consumers get the messages %d and %d, want 1 and %d", given[0].Message, given[1].Message, n+1)
	}
}

func TestAnIdleConsumerDoesNotLiftTheLimitOfAHotKey(t *testing.T) {
	s := hotKey(0, Settings{LimitsLength: true, MaxLength: 3, Overflow: RejectPublish})
	must(s.d.Attach(Consumer{ID: 3, Channel: 3, Queue: 1, Priority: -1}))
	for range 20 {
		s.dispatch()
		s.apply(1, appendKeyed(s.d.AppendUnackedReports(nil), "other"))
	}
	if ready := s.d.Ready(1); ready != 3 {
		t.Errorf("%d messages are ready, want 3", ready)
	}
}

func TestALateReportOfAKeyHoldsBackItsLaterMessages(t *testing.T) {
	s := sideWith(Settings{GroupHeader: "key"})
	s.apply(1, appendKeyed(appendKeyed(appendKeyed(nil, "a"), "a"), "a"))
	must(s.d.Attach(Consumer{ID: 1, Channel: 1, Queue: 1, Prefetch: 1}))
	s.dispatch()
	s.d.RestoreUnacked(0, 2, 1, one(2))
	s.d.Settle(1, 1, one(1))
	if given := s.dispatch(); len(given) > 0 {
		t.Fatalf("BROKEN PROMISE: message %d is delivered while another channel holds message 2", given[0].Message)
	}
	s.apply(1, AppendSettle(nil, 1, one(2)))
	if given := s.dispatch(); len(given) != 1 {
		t.Errorf("%d messages are delivered after the ack, want 1", len(given))
	}
}

func TestADelayedMessageKeepsItsKey(t *testing.T) {
	s := sideWith(Settings{GroupHeader: "key"})
	s.apply(1, appendKeyed(AppendDelay(appendKeyed(nil, "a"), Delay{For: time.Second}), "a"))
	s.changeLeader()
	s.apply(2*time.Second, AppendDue(nil, 1, 1))
	for id := range ConsumerID(2) {
		must(s.d.Attach(Consumer{ID: id + 1, Channel: ChannelID(id + 1), Queue: 1}))
	}
	if given := s.dispatch(); len(given) != 2 || given[0].Consumer != given[1].Consumer {
		t.Errorf("BROKEN PROMISE: the deliveries are %+v, want two to the same consumer", given)
	}
}

// BenchmarkHotKey measures a message's scan, delivery and ack behind a million messages of one key.
func BenchmarkHotKey(b *testing.B) {
	s := hotKey(max(b.N+2000, 1_000_000), Settings{})
	var fx Effects
	b.ResetTimer()
	for done := 0; done < b.N; {
		var ops []byte
		s.d.DispatchPending(func(d Delivery) {
			ops = AppendSettle(ops, 1, []entry.Range{{First: d.Message, Last: d.Message}})
			done++
		})
		must(s.m.Apply(s.m.current.index+1, AppendSubmission(AppendBatch(nil, 1), 0, 0, s.d.AppendReserves(ops)), &fx))
		s.d.Applied(&fx)
	}
}

func TestOnlyALostDeliveryWithoutAKeyComesAsRedelivered(t *testing.T) {
	s := sideWith(Settings{GroupHeader: "key"})
	s.apply(1, appendKeyed(appendKeyed(appendKeyed(nil, nil), "a"), nil))
	must(s.d.Attach(Consumer{ID: 1, Channel: 1, Queue: 1}))
	s.dispatch()
	s.changeLeader()
	must(s.d.Attach(Consumer{ID: 2, Channel: 2, Queue: 1}))
	s.d.RestoreUnacked(2, 2, 1, one(3))
	s.d.Recovered()
	given := s.dispatch()
	if len(given) != 2 || !given[0].Redelivered || given[1].Redelivered {
		t.Errorf("the deliveries after message 3 are %+v, want 1 as redelivered, and 2 as new", given)
	}
}
