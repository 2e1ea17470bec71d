package cluster

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base"
)

// shareIncarnations sends the known incarnations to a broker. The receiver needs them if it first
// meets a third broker after that broker has lost its data. Without them, the receiver would
// mistake the third broker for a new one.
func (r *Replacements) shareIncarnations(to string) {
	for name, incarnation := range base.InKeyOrder(r.peers.KnownIncarnations()) {
		if name != to {
			r.lanes.Tell(to, peermsg.Incarnation{Broker: name, Incarnation: incarnation})
		}
	}
}

// receiveIncarnation handles one broker's report of another broker's incarnation. The report is used
// only if this broker knows no incarnation for that name. Reports about brokers that joined after the
// cluster was created are ignored, because the member list records their incarnations.
func (r *Replacements) receiveIncarnation(from, name string, incarnation uint64) {
	if name == r.layout.Self() || !slices.Contains(r.layout.Names(), name) || r.layout.JoinedIncarnation(name) != 0 {
		return
	}
	known := r.peers.Record(name, incarnation) // the incarnation that was known before, or 0
	switch {
	case known == 0:
		r.Spawn(r.peers.Save)
	// A difference is expected if the broker was replaced, and only one side has learned of that yet.
	case known != incarnation && !placement.IsReplacement(known) && !placement.IsReplacement(incarnation):
		r.Logger.Error("two brokers disagree on a third broker's incarnation: one of the two first met the third broker after that broker had lost its data",
			"broker", name, "incarnation known here", known, "reported incarnation", incarnation, "reported by", from)
	}
}
