package simulation

import (
	"errors"
	"net/http"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// parkedLimit is the path of a policy that keeps the queue "parked" full. So its source has to keep dead letters.
const parkedLimit = "policies/%2F/parked"

// declareQueues creates the queues and routes that all troupes share. Without plan.placesByLoad, the cluster spreads the
// queues over its groups in turn, so the routes with several queues cross groups.
func (r *run) declareQueues() error {
	dead := &ledger.Queue{Name: "dead"}
	classic := &ledger.Queue{Name: "classic", Dead: dead}
	parked := &ledger.Queue{Name: "parked"}
	quorum := &ledger.Queue{Name: "quorum", Dead: parked}
	single := &ledger.Queue{Name: "single", SingleActive: true}
	events := &ledger.Queue{Name: "events", Stream: true}
	declared := []struct {
		queue     *ledger.Queue
		arguments stage.Object
	}{
		{classic, stage.Object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead.Name}},
		{quorum, stage.Object{
			"x-queue-type": "quorum", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
			"x-dead-letter-exchange": "", "x-dead-letter-routing-key": parked.Name,
		}},
		{single, stage.Object{"x-queue-type": "quorum", "x-single-active-consumer": true}},
		{dead, stage.Object{}},
		{events, stage.Object{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 100 << 10}},
		{parked, stage.Object{}},
	}
	for _, d := range declared {
		if err := r.Declare(d.queue.Name, d.arguments); err != nil {
			return err
		}
		d.queue.IsNamedAlike = true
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
	limit := stage.Object{"max-length": 2, "overflow": "reject-publish"}
	return r.Prepare(http.MethodPut, parkedLimit, stage.Object{"pattern": "^parked$", "definition": limit})
}

// liftParkedLimit lets all kept dead letters leave their source. An earlier call may have failed after its effect.
func (r *run) liftParkedLimit() error {
	err := r.APIAt(r.servingHost().Broker, http.MethodDelete, parkedLimit, nil, nil)
	var status *stage.StatusError
	if errors.As(err, &status) && status.Status == http.StatusNotFound {
		return nil
	}
	return err
}
