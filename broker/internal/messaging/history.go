package messaging

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A publish to an exchange with a recent history is answered only after it has been stored, routed again, and copied to
// the queues that were bound meanwhile: see topology.Entrant. Its submission or transaction keeps it until then.
//
// A publish that no answer promises is left to the bind's wait (metadata.Histories). Its client can't tell when it is
// stored, and so could never bind a queue without the risk of getting the message twice.

// entrants holds the publishes of a submission or a transaction that go to a history.
type entrants []topology.Entrant

// size returns their memory in bytes.
func (es entrants) size() (bytes int) {
	for i := range es {
		bytes += es[i].Size
	}
	return bytes
}

// entersHistory reports whether the arriving publish must be kept as an entrant.
func (p *Publisher) entersHistory(r *routing.Route) bool {
	return r.HasHistory() && (p.isAnswered() || p.parts.verifier.PromisesAll)
}

// newEntrant copies the arriving publish. REQUIRES: entersHistory.
func (p *Publisher) newEntrant(r *routing.Route, properties, body []byte) topology.Entrant {
	options, exchange, key := p.incoming.Options, r.Exchange, r.Key
	ownProperties, ownBody := slices.Clone(properties), slices.Clone(body)
	e := r.Entrant()
	e.Size += len(properties) + len(body)
	e.AppendOp = func(ops []byte, to []entry.QueueID) []byte {
		return append(options.AppendPublish(ops, to, exchange, key, ownProperties, len(ownBody)), ownBody...)
	}
	return e
}

// retryMayNeedNewQueue reports whether an idempotent producer's publish goes to a history, and each queue can record its
// sequence number. If the copy to a new queue fails, that queue then takes the retry: see appendOrigin.
func (p *Publisher) retryMayNeedNewQueue() bool {
	in := &p.incoming
	if !in.Route.HasHistory() || in.Options.Sequence == 0 || in.Unproved.IsAhead() {
		return false
	}
	return p.parts.producers.MayRecordForEachQueue(&in.Options, in.Route)
}

// copyToMissed serves the entrants of a submission that has succeeded.
func (s *submission) copyToMissed() error {
	if len(s.entrants) == 0 {
		return nil
	}
	config := &s.buffer.submitter.service.config
	ctx, cancel := config.CallContext(context.Background())
	defer cancel()
	return config.CopyToMissed(ctx, s.entrants)
}
