package simulation

import (
	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// declareQueues creates the queues and routes that all troupes share. The cluster spreads the queues
// over its groups in turn, so the routes with several queues cross groups.
func (r *run) declareQueues() error {
	dead := &ledger.Queue{Name: "dead", Unordered: true}
	classic := &ledger.Queue{Name: "classic", Dead: dead}
	quorum := &ledger.Queue{Name: "quorum"}
	single := &ledger.Queue{Name: "single", SingleActive: true}
	events := &ledger.Queue{Name: "events", Stream: true}
	declared := []struct {
		queue     *ledger.Queue
		arguments stage.Object
	}{
		{classic, stage.Object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead.Name}},
		{quorum, stage.Object{"x-queue-type": "quorum"}},
		{single, stage.Object{"x-queue-type": "quorum", "x-single-active-consumer": true}},
		{dead, stage.Object{}},
		{events, stage.Object{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 100 << 10}},
	}
	for _, d := range declared {
		if err := r.Declare(d.queue.Name, d.arguments); err != nil {
			return err
		}
		r.Share(d.queue)
	}
	routes := []*ledger.Route{
		{Key: "to.classic", Direct: classic.Name, Queues: []*ledger.Queue{classic}},
		{Key: "to.quorum", Direct: quorum.Name, Queues: []*ledger.Queue{quorum}},
		{Key: "to.events", Direct: events.Name, Stream: true, Queues: []*ledger.Queue{events}},
		{Key: "to.two", Queues: []*ledger.Queue{classic, quorum}},
		{Key: "to.three", Queues: []*ledger.Queue{quorum, single, events}},
	}
	for _, route := range routes {
		var names []string
		for _, q := range route.Queues {
			names = append(names, q.Name)
		}
		if err := r.AddRoute(route, names...); err != nil {
			return err
		}
	}
	return nil
}
