package queue

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func annotation(key, value string) entry.Annotations {
	b, _ := entry.AppendAnnotation(nil, []byte(key), []byte(value))
	return entry.Annotations(b)
}

func TestNewerAnnotationsReplaceAndDisplaceOlderOnes(t *testing.T) {
	s := sideWith(Settings{})
	s.fill("a")
	half := strings.Repeat("v", entry.MaxAnnotations/2)
	for i, step := range []struct {
		add, want entry.Annotations
		losses    int
	}{
		{annotation("a", half) + annotation("n", "1"), annotation("a", half) + annotation("n", "1"), 0},
		{annotation("n", "2"), annotation("n", "2") + annotation("a", half), 0},
		{annotation("b", half), annotation("b", half) + annotation("n", "2"), 1},
	} {
		losses := len(s.apply(1, AppendAnnotate(nil, 1, 1, step.add)).Unannotated)
		s.restartFromCheckpoint()
		if got := s.m.Annotations(1, 1); got != step.want || losses != step.losses {
			t.Fatalf("step %d: got %.20q and %d losses, want %.20q and %d", i, got, losses, step.want, step.losses)
		}
	}
	s.apply(1, AppendAnnotate(AppendSettle(nil, 1, one(1)), 1, 1, annotation("late", "1")))
	if s.m.annotator.bytes != 0 || s.m.queues.find(1).annotations != nil {
		t.Errorf("an empty queue has %d bytes of annotations, want none", s.m.annotator.bytes)
	}
}

func TestAQueueAndAGroupBoundTheirAnnotations(t *testing.T) {
	s := sideWith(Settings{}, Settings{}, Settings{})
	a := annotation("k", strings.Repeat("v", 8<<10-annotatedBytes-4)) // It costs 8 KiB.
	const messages = 520
	for range messages {
		s.apply(1, append(AppendEnqueue(nil, []entry.QueueID{1, 2, 3}, 1), 'm'))
	}
	expectKept := func(q entry.QueueID, want int) {
		t.Helper()
		kept, reported := 0, 0
		for id := entry.MessageID(1); id <= messages; id++ {
			reported += len(s.apply(1, AppendAnnotate(nil, q, id, a)).Unannotated)
			if s.m.Annotations(q, id) == a {
				kept++
			}
		}
		if kept != want || reported != messages-want {
			t.Errorf("queue %d keeps %d and reports %d, want %d and the rest", q, kept, reported, want)
		}
	}
	expectKept(1, 512)
	expectKept(2, 512)
	s.restartFromCheckpoint()
	expectKept(3, 0)
	s.apply(1, AppendDelete(nil, 1, false))
	expectKept(3, 512)
}
