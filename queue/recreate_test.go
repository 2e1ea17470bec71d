package queue

import (
	"bytes"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestARecreatedQueueRepeatsNoMessageID(t *testing.T) {
	for _, settings := range []Settings{{}, {MaxPriority: 3}} {
		s, seen := newSide(), map[entry.MessageID]bool{}
		for life, create := range [][]byte{
			AppendCreate(nil, 1, settings),
			AppendRecreate(nil, 1, settings, time.Unix(generations-1, 0)),
			AppendRecreate(nil, 1, settings, time.Unix(generations, 0)),
		} {
			s.apply(0, create)
			s.apply(0, append(AppendEnqueue(nil, []entry.QueueID{1}, 1), 'm'))
			s.apply(0, create) // The queue exists, so the op must do nothing.
			must(s.d.Attach(Consumer{ID: ConsumerID(life + 1), Channel: client, Queue: 1, MaxUnwritten: 10}))
			given := s.dispatch()
			if len(given) != 1 || seen[given[0].Message] || given[0].Redelivered {
				t.Fatalf("life %d: got the deliveries %+v, want one first delivery with an id that is not in %v", life, given, seen)
			}
			seen[given[0].Message] = true
			var checkpoint bytes.Buffer
			must(s.m.Checkpoint(&checkpoint))
			restored, err := Restore(&checkpoint)
			must(err)
			if info, _ := restored.Queue(1); info.Published() != 1 {
				t.Errorf("life %d: the queue counts %d published messages, want 1", life, info.Published())
			}
			s.apply(0, AppendDelete(nil, 1, false))
		}
	}
}

func TestFirstSessionSkipsTheLeadersSubmissions(t *testing.T) {
	own := AppendSubmission(AppendBatch(nil, 1), 0, 1, AppendArrived(nil, 1))
	batch := AppendSubmission(AppendSubmission(own, 7, 1, AppendArrived(nil, 1)), 8, 1, nil)
	for size := range len(batch) + 1 {
		want := entry.SessionID(7)
		if size < len(own)+8 {
			want = 0
		}
		if got := FirstSession(batch[:size]); got != want {
			t.Errorf("the first %d bytes give the session %d, want %d", size, got, want)
		}
	}
}
