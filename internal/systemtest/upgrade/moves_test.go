package upgrade

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// beginMove returns once a queue's clients use another group. Up to 0.6.0, the messages follow later.
func beginMove(t *testing.T, api, name string) {
	t.Helper()
	group := func() int {
		var q struct{ Group int }
		call(t, "GET", api, "/api/queues/%2F/"+url.PathEscape(name), nil, &q)
		return q.Group
	}
	target := group()%2 + 1
	wait.Until(t, "the request to move "+name, func() error { // It is refused until the brokers have heard of each other.
		return ask(t.Context(), "POST", api, "/api/cluster/move", object{"vhost": "/", "queue": name, "group": target}, nil)
	})
	wait.For(t, "the new group of "+name, func() bool { return group() == target })
}

// halfMoved moves a queue while a client holds its messages. Up to 0.6.0, they stay in the old group until the
// first broker exits, so the move is half done. Later releases hand them over with the queue.
func (w *writer) halfMoved(name string) {
	q := w.declare("/", name, arguments{}, nil)
	w.publishSome(q, 3)
	q.consumed, q.expiring = true, true // writer.goOn must not publish: its message would overtake these.
	for _, m := range q.messages {
		get(w.t, w.on(0, "/"), name)
		m.held = true
	}
	beginMove(w.t, w.http(0), name)
	w.manifest.Moving = append(w.manifest.Moving, name)
}

// awaitArrival waits until a client can take all messages of a moving queue, which also counts the messages
// in transit. REQUIRES: the messages are expected as redelivered, and the queue counts no returns.
func (r *reader) awaitArrival(q *queueState) {
	r.t.Helper()
	ch, taken := r.channel(0, q.Vhost), 0
	wait.Until(r.t, "the messages of "+q.Name, func() error {
		for ; taken < len(q.Messages); taken++ {
			_, found, err := ch.Get(q.Name, false)
			must(r.t, err) // A later try would only say that the channel is closed.
			if !found {
				return fmt.Errorf(systemtest.BrokenPromise+"%d messages have arrived, want %d", taken, len(q.Messages))
			}
		}
		return nil
	})
	must(r.t, ch.Close())
}

// moveQueues moves some of the release's queues with the current formats.
func (r *reader) moveQueues() {
	r.t.Helper()
	if r.manifest.Settings == nil { // A single broker of 0.1.0 has only one group.
		return
	}
	r.awaitNewestLevel()
	for i, q := range r.queues {
		if strings.HasSuffix(q.Name, ".properties") {
			beginMove(r.t, r.http[0], q.Name)
			r.awaitArrival(&r.queues[i])
		}
	}
	for _, o := range r.manifest.Origins { // These queues have the epoch of the release's move.
		beginMove(r.t, r.http[0], o.Queue)
	}
	r.compareOrigins() // This waits for the messages. A stop during a move would mark others as redelivered.
}

func (r *reader) awaitNewestLevel() {
	r.t.Helper()
	wait.For(r.t, "the current format level", func() bool {
		var status struct {
			FormatLevel uint64 `json:"format_level"`
		}
		call(r.t, "GET", r.http[0], "/api/cluster", nil, &status)
		return status.FormatLevel == topology.FormatLevel
	})
}
