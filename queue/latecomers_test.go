package queue

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestABacklogIncludesLatecomersThatHaveLeftAgain(t *testing.T) {
	const stream, selected, other = 1, 2, 3
	m, apply := restoringStream(t)
	apply(AppendCreate(AppendCreate(nil, selected, Settings{Expires: true, MessageTTL: time.Minute}), other, Settings{}))
	enqueue := func(queues ...entry.QueueID) []byte { return append(AppendEnqueue(nil, queues, 1), 'x') }
	apply(enqueue(selected))
	backlog := m.Snapshot().Backlog(m.Now(), nil)

	late := Latecomers{Keep: func(id entry.QueueID, _ *Settings) bool { return id != other }}
	fx := Effects{ListPut: true}
	for _, ops := range [][]byte{
		enqueue(selected, other),
		delayedOps(1, time.Hour, selected),
		appended(stream, "", 0),
		AppendSettle(nil, selected, []entry.Range{{First: 1, Last: 2}}),
	} {
		if err := m.Apply(m.Applied()+1, AppendSubmission(AppendBatch(nil, m.Now()), 0, 0, ops), &fx); err != nil {
			t.Fatal(err)
		}
		late.Add(m, &fx)
	}
	late.End(m)
	backlog.Include(&late)

	if backlog.Messages() != 4 || backlog.Delayed() != 1 || backlog.Streams()[0].Last.Next != 1 {
		t.Errorf("got %d messages, %d delayed, and the streams %+v; want 4, 1, and one message in the stream",
			backlog.Messages(), backlog.Delayed(), backlog.Streams())
	}
	var index uint64
	for i, want := range []Backlogged{
		{Queue: selected, Expires: true, Left: time.Minute},
		{Queue: selected, Expires: true, Left: time.Minute},
		{Queue: selected, Delayed: true, DueIn: time.Hour},
	} {
		var got Backlogged
		found := backlog.Next(&got)
		want.Ref = got.Ref
		if !found || got != want || got.Ref.Index <= index {
			t.Fatalf("message %d is %+v, want %+v after the entry %d", i, got, want, index)
		}
		index = got.Ref.Index
	}
	if extra := (Backlogged{}); backlog.Next(&extra) {
		t.Errorf("the backlog has an extra message: %+v", extra)
	}
}
