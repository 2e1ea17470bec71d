package traces

import (
	"slices"
)

// maxRemembered bounds the traced messages of a broker that await an ack, a confirm or a commit.
const maxRemembered = 50_000

// Traced is a message that some traces follow.
type Traced struct {
	// Exchange and RoutingKey go into each step.
	Exchange, RoutingKey string

	tap                 *Tap
	watches             []*Watch
	fingerprint         uint64
	id, firstKey        string
	correlation, parent string
	size                int
	properties, body    []byte
}

func newTraced(tap *Tap, watches []*Watch, m *Message) *Traced {
	ids := m.ids()
	t := &Traced{
		Exchange: string(m.Exchange), RoutingKey: string(m.RoutingKey),
		tap: tap, watches: watches, fingerprint: m.fingerprint(), size: len(m.Body),
		id: recorded(ids.Message), correlation: recorded(ids.Correlation), parent: recorded(ids.Parent),
		firstKey: string(m.firstKey()), properties: slices.Clone(m.Properties),
	}
	if slices.ContainsFunc(watches, func(w *Watch) bool { return w.Filter.Bodies }) {
		t.body = append(t.body, m.head()...)
	}
	return t
}

// Report adds the message's fields to a step, and the time unless it is set. It gives the step to the sinks.
func (t *Traced) Report(s Step) {
	if s.Time.IsZero() {
		s.Time = t.tap.Now()
	}
	s.Broker = t.tap.Broker
	s.Fingerprint, s.MessageID, s.Size = t.fingerprint, t.id, t.size
	s.Exchange, s.RoutingKey = t.Exchange, t.RoutingKey
	s.CorrelationID, s.Parent = t.correlation, t.parent
	s.Properties = t.properties
	if t.firstKey != t.RoutingKey {
		s.FirstKey = t.firstKey
	}
	if len(s.Queues) > MaxNames {
		s.MoreQueues = len(s.Queues) - MaxNames
		s.Queues = slices.Clone(s.Queues[:MaxNames])
	}
	s.Exclusive = s.Exclusive[:min(len(s.Exclusive), 1+MaxNames)]
	if len(s.Exchanges) > MaxNames {
		s.Exchanges = slices.Clone(s.Exchanges[:MaxNames])
	}
	for _, w := range t.watches {
		own := s
		own.Vhost = w.Filter.Vhost
		if w.Filter.Bodies {
			own.Body = t.body
		}
		w.Sink.Take(own)
	}
}

// Remember drops the body, and reports whether the caller may keep t for a later step. If so, the caller must call
// Forget in the end. If not, that step counts as missed.
func (t *Traced) Remember() bool {
	t.properties, t.body = nil, nil
	if t.tap.remembered.Add(1) <= maxRemembered {
		return true
	}
	t.Forget()
	for _, w := range t.watches {
		w.Sink.Missed(1)
	}
	return false
}

// Forget undoes Remember.
func (t *Traced) Forget() { t.tap.remembered.Add(-1) }
