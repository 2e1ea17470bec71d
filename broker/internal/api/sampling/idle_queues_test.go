package sampling

import (
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestARoundSkipsIdleQueuesAndKeepsTheSums(t *testing.T) {
	s, f := newSampler()
	const many = 10 * readInTurn
	f.queues = nil
	for i := range many {
		f.queues = append(f.queues, apitypes.Queue{Vhost: "/", Name: fmt.Sprintf("q%05d", i), State: "running", Ready: 1})
	}
	now := time.Unix(1000, 0)
	expect := func(rounds, read int, ready uint64) {
		t.Helper()
		for range rounds {
			now = now.Add(DefaultInterval)
			s.Sample(t.Context(), now)
		}
		if total := s.mu.total.after; f.described != read || total.MessagesReady != ready || total.Queues != len(f.queues) {
			t.Fatalf("read %d queues, and counts %d messages in %d, want %d, %d and %d", f.described, total.MessagesReady, total.Queues, read, ready, len(f.queues))
		}
	}
	expect(1, many, many)
	expect(2, readInTurn, many)

	last := &f.queues[many-1]
	last.Ready, f.changed = 8, []apitypes.QueueName{last.Key()}
	expect(1, readInTurn+1, many+7)
	expect(2, readInTurn, many+7)

	f.queues = f.queues[:many-1]
	expect(1, readInTurn, many-1)

	f.queues[3].Ready = 2 // Nobody reports this change.
	expect(12, readInTurn, many)
}
