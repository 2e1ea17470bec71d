package topology

import (
	"cmp"
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A queue's overrides lie beside its policies, and reach its group in the same way: see policy.go. They belong to
// the queue's record. So the op that declares a queue carries them too, and they end when the queue is deleted.

// Overrides returns the settings that an operator has given to the queue, or nil. Any goroutine may call this method.
func (q *Queue) Overrides() policies.Overrides { return q.Policies().Overrides() }

// IsPaused reports whether an operator has paused the queue's deliveries.
func (q *Queue) IsPaused() bool { return q.Overrides()[policies.Paused] == true }

// WithOverrides returns a copy of the record that has other overrides. The copy doesn't follow later changes.
func (q Queue) WithOverrides(o policies.Overrides) Queue {
	q.policies = newPolicies(q.Policies().With(o))
	return q
}

// attach gives a record policies of its own, and keeps its overrides.
func (q *Queue) attach(applied *policies.Applied) {
	q.policies = newPolicies(applied.With(q.Overrides()))
}

// CheckOverrides says why a queue can't take a change of its overrides, or returns "".
func CheckOverrides(s *State, q *Queue, change policies.Overrides) string {
	switch {
	case q.IsInternal():
		return "the broker uses this queue for its own work"
	case q.IsStream() && change[policies.Paused] != nil:
		return "a stream can't be paused, because its readers read it at their own pace: stop the readers"
	}
	return cmp.Or(policies.CheckSettings(q.Type, change.Settings()), CheckQuorumSetting(s, amqp.Table(change)))
}

// CheckOverridesLevel says why no queue can have overrides yet, or returns "".
func CheckOverridesLevel(s *State) string {
	return checkLevel(s, "overriding or pausing a queue", OverridesLevel)
}

type changeOverrides struct {
	id     entry.QueueID
	change policies.Overrides
}

func (o changeOverrides) apply(s *State, fx *Effects) OpResult {
	q := s.registry.byID[o.id]
	if q == nil {
		return OpResult{Code: Missing}
	}
	account := s.vhosts[q.Vhost].accountOf(q)
	*account -= q.size()
	q.policies.Store(q.Policies().With(q.Overrides().Changed(o.change)))
	*account += q.size()
	s.hadPolicies = true // See putPolicy.
	fx.QueuesConfigured = append(fx.QueuesConfigured, q)
	return OpResult{Queue: q}
}

// AppendChangeOverrides appends an op that sets and removes some of a queue's overrides, and keeps the others. It names
// the queue by its id, so that it can't reach a newer queue of the same name. If the change can't be encoded, the
// function returns dst unchanged and an error. REQUIRES: OverridesLevel.
func AppendChangeOverrides(dst []byte, id entry.QueueID, change policies.Overrides) ([]byte, error) {
	d := binary.LittleEndian.AppendUint64(append(dst, byte(opChangeOverrides)), uint64(id))
	return appendTable(dst, d, amqp.Table(change))
}

func parseChangeOverrides(r *varint.Reader) op {
	return changeOverrides{entry.QueueID(r.Uint64()), policies.Overrides(parseTable(r))}
}

// overridesEvents returns the events for a change of a queue's overrides.
func overridesEvents(q *Queue, change policies.Overrides) (events []Event) {
	if q == nil {
		return nil
	}
	paused, changesPause := change[policies.Paused]
	if len(change) > boolInt(changesPause) {
		events = event("queue.overrides.set", q.Vhost, q.Name, q.Overrides().Changed(change).Settings())
	}
	switch {
	case paused != nil:
		events = append(events, event("queue.paused", q.Vhost, q.Name, nil)...)
	case changesPause:
		events = append(events, event("queue.resumed", q.Vhost, q.Name, nil)...)
	}
	return events
}
