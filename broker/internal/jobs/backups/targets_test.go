package backups

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestWhichMovesOfAQueueKeepItsRestoredMessages(t *testing.T) {
	for _, c := range []struct {
		name      string
		now       topology.Queue
		submitted uint64
		passed    time.Duration
		want      bool
	}{
		{"has stayed", topology.Queue{Group: 1}, 1, time.Hour, true},
		{"has just moved", topology.Queue{Group: 2, Former: 1, Arrival: 7}, 1, time.Second, true},
		{"may be leaving its former group", topology.Queue{Group: 2, Former: 1, Arrival: 7}, 1, time.Minute, false},
		{"has left its former group", topology.Queue{Group: 2, Arrival: 7}, 1, time.Second, false},
		{"has moved and come back", topology.Queue{Group: 1, Former: 2, Arrival: 7}, 1, time.Second, false},
		{"has moved and got no message", topology.Queue{Group: 2, Arrival: 7}, 0, time.Hour, true},
	} {
		to := target{Queue: &topology.Queue{Group: 1}, checked: 5, messages: 5 + c.submitted}
		if got := to.isStored(&c.now, c.passed); got != c.want {
			t.Errorf("a queue that %s has its messages: %v, want %v", c.name, got, c.want)
		}
	}
}
