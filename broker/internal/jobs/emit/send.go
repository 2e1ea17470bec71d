package emit

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/republish"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	sendTimeout     = 10 * time.Second // how long a batch waits for leaders and relocations
	submissionBytes = 256 << 10
	window          = 32 // submissions in flight
)

// outcome says what has become of a message.
type outcome struct {
	unstored int  // the groups that have not stored it
	refused  bool // one of several queues was full; the others have no gap
}

// send publishes a batch, and waits for the outcomes. A message in doubt counts as dropped.
func (p *Publisher) send(batch []Message) {
	ctx, cancel := context.WithTimeout(p.config.Runtime.Context, sendTimeout)
	defer cancel()
	out := republish.New(republish.Config{Gateways: p.config.Gateways, Window: window})
	outcomes := make([]outcome, len(batch))
	alarm := p.config.Alarm() != ""
	var queues []*topology.Queue
	for i := range batch {
		m := &batch[i]
		m.gap += p.failed.take(m.To)
		queues = p.route(m, queues[:0])
		for p.awaitRelocation(ctx, queues) {
			queues = p.route(m, queues[:0])
		}
		switch {
		case len(queues) == 0 && m.gap > 0:
			p.failed.add(m.To, m.gap) // Nobody has seen this report.
		case len(queues) == 0:
		case alarm && !m.Urgent:
			p.drop(m)
		default:
			add(ctx, out, m, queues, &outcomes[i])
		}
	}
	_ = out.Flush(ctx) // The outcomes show each failure.
	for i, o := range outcomes {
		if o.unstored > 0 {
			p.drop(&batch[i])
		} else if o.refused {
			p.config.OnDropped(batch[i].records())
		}
	}
}

func isRelocating(q *topology.Queue) bool { return q.Next != 0 }

func (p *Publisher) drop(m *Message) {
	p.failed.add(m.To, m.gap+m.records())
	p.config.OnDropped(m.records())
}

// awaitRelocation waits if one of the queues is changing groups. It reports whether that has ended.
func (p *Publisher) awaitRelocation(ctx context.Context, queues []*topology.Queue) bool {
	i := slices.IndexFunc(queues, isRelocating)
	return i >= 0 && p.config.AwaitUnheld(ctx, queues[i].ID) == nil
}

// route appends a message's queues.
func (p *Publisher) route(m *Message, queues []*topology.Queue) []*topology.Queue {
	p.config.View(func(s *topology.State) {
		if m.To.Queue == "" {
			routed := topology.Message{Key: []byte(m.Key), Headers: m.headers, Properties: m.Properties, Chance: base.RandomID()}
			queues, _, _ = s.RouteMessage(m.To.Vhost, []byte(m.To.Exchange), routed, queues) // A missing exchange has no queues.
		} else if q := s.RegisteredQueue(m.To.Vhost, m.To.Queue); q != nil {
			queues = append(queues, q)
		}
	})
	return queues
}

func (m *Message) headers() amqp.Table {
	raw, _ := m.Properties.Headers()
	headers, _ := raw.Parse() // A table that can't be parsed counts as empty, as in a publish.
	return headers
}

// storedProperties returns the properties with the report of a gap.
func (m *Message) storedProperties() amqp.RawProperties {
	properties := m.Properties
	if len(properties) == 0 {
		properties = new(amqp.Properties).Append(nil)
	}
	if m.gap > 0 {
		return properties.AppendWithInteger(nil, GapHeader, int64(m.gap))
	}
	return properties
}

// add adds one op for each group of the queues.
func add(ctx context.Context, out *republish.Publisher, m *Message, queues []*topology.Queue, o *outcome) {
	properties := m.storedProperties()
	appendOp := func(ops []byte, to []entry.QueueID) []byte {
		ops = queueargs.AppendPublish(ops, to, []byte(m.To.Exchange), []byte(m.Key), properties, len(m.Body))
		return append(ops, m.Body...)
	}
	several := len(queues) > 1
	onResult := func(result queue.OpResult) {
		o.refused = o.refused || result.Code == queue.Full
		if result.Code != queue.Full || several {
			o.unstored--
		}
	}
	base.Sort(queues, func(a, b *topology.Queue) int { return cmp.Compare(a.Group, b.Group) })
	for len(queues) > 0 {
		group, n := queues[0].Group, 1
		for n < len(queues) && queues[n].Group == group {
			n++
		}
		o.unstored++
		if out.Add(queues[:n], appendOp, onResult) >= submissionBytes {
			_ = out.Submit(ctx, group) // The outcomes show each failure.
		}
		queues = queues[n:]
	}
}
