package topology

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// comeAndGo declares and deletes a queue in one submission.
func comeAndGo(t testing.TB, s *State, q Queue, by journal.Author) {
	q.ID, q.Vhost = 1, "/"
	ops, err := AppendDeclareQueue(nil, &q)
	if err == nil {
		ops = AppendAuthor(AppendDeleteQueue(ops, "/", q.Name, 1), by)
		err = s.Apply(s.applied+1, AppendSubmission(AppendBatch(nil, 7), 1, s.applied+1, ops), new(Effects))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestChurnLeavesTheRestOfTheJournal(t *testing.T) {
	s, ann := New(), journal.Author{User: "ann", Via: "STOMP 1.2"}
	comeAndGo(t, s, Queue{Name: "orders", Durable: true}, ann)
	large := amqp.Table{"note": strings.Repeat("ü", 1<<10), "x-expires": int64(1)}
	const rounds = 200
	for range rounds {
		comeAndGo(t, s, Queue{Name: "transient", Arguments: large}, ann)
		comeAndGo(t, s, Queue{Name: "expiring", Durable: true, Arguments: large}, ann)
		comeAndGo(t, s, Queue{Name: "exclusive", Exclusive: true, Owner: "c"}, ann)
	}
	var saved bytes.Buffer
	if err := s.Checkpoint(&saved); err != nil || saved.Len() > journal.ShelfBytes+4096 {
		t.Fatalf("got a checkpoint of %d bytes and %v, want about one shelf", saved.Len(), err)
	}
	restored, err := Restore(&saved)
	if err != nil {
		t.Fatal(err)
	}
	entries := slices.Collect(restored.recorder.journal.After(0))
	if !slices.Equal(entries, slices.Collect(s.recorder.journal.After(0))) || restored.recorder.journal.Last() != 2+4*rounds {
		t.Errorf("the restored journal ends at %d, want the same entries, up to %d", restored.recorder.journal.Last(), 2+4*rounds)
	}
	want := journal.Entry{Shelf: journal.RemovalsShelf, ID: 2, Time: 7, Kind: queueDeleted, Vhost: "/", Name: "orders", Details: "type=", By: ann}
	if got := entries[len(entries)-2]; got != want {
		t.Errorf("the second entry is %+v, want %+v", got, want)
	}
}

func BenchmarkJournal(b *testing.B) {
	for name, by := range map[string]journal.Author{"without": {}, "with": {User: "ann", Address: "127.0.0.1:50000", Via: "AMQP 0-9-1", Broker: "b1"}} {
		b.Run(name, func(b *testing.B) {
			s := New()
			for b.Loop() {
				comeAndGo(b, s, Queue{Name: "orders", Durable: true}, by)
			}
		})
	}
}
