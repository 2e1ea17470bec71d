package queue

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func forEach(sequence uint64, queues ...entry.QueueID) []byte {
	return append(AppendForEachQueue(nil), publishes(queues, "p", sequence)...)
}

func TestARetryReachesOnlyTheQueuesThatLackItsMessage(t *testing.T) {
	both := []entry.QueueID{1, 2}
	for _, retry := range [][]byte{forEach(1, both...), publishes(both, "p", 1)} {
		s := sideWith(Settings{}, Settings{})
		s.apply(1, forEach(1, 1))
		for range 2 {
			s.changeLeader()
			s.apply(1, retry)
			s.expectMessages(t, 1, 1)
			s.expectMessages(t, 2, 1)
		}
	}
}

func TestAQueueTakesOnlyItsOwnWindowAlong(t *testing.T) {
	s := sideWith(Settings{Vhost: "/"}, Settings{Vhost: "/"})
	s.apply(1, append(forEach(1, 1), forEach(2, 2)...))
	next := newSide()
	next.apply(1, s.sealAndTakeOver(t, 1))
	next.apply(1, forEach(1, 1))
	next.expectMessages(t, 1, 0)
	next.apply(1, forEach(2, 1))
	next.expectMessages(t, 1, 1)
}
