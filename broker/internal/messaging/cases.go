package messaging

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/incidents"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// ClientCases looks at this broker's clients, and returns the cases that need an operator's attention: consumers
// that settle nothing, messages that are requeued again and again, and publishes that reach no queue. One goroutine
// must call it every few seconds, because each call measures the time since the earlier calls. It takes O(channels)
// time, and at worst O(unacked deliveries) if consumers share a channel.
func (s *Service) ClientCases(now time.Time) apitypes.ClientCases {
	return apitypes.ClientCases{
		apitypes.ReasonStuckConsumers: s.stuckConsumers(now),
		apitypes.ReasonRedeliveryLoop: s.incidents.Loops(now),
		apitypes.ReasonUnroutable:     s.incidents.Unroutable(now),
	}
}

// noteRedelivery records a redelivered message for ClientCases, if the message has come back to its queue many
// times. It uses the higher of the delivery's two counts: d.deliveries omits the requeues that don't count as failed
// deliveries, and d.acquired has all requeues but is 0 for most messages. Deliveries to a link are not recorded.
func (s *Service) noteRedelivery(d *delivery) {
	to, returns := d.to, d.returns()
	if returns < incidents.ManyReturns || to.channel.conn.isLink {
		return
	}
	s.incidents.AddReturned(to.queue.ID, d.message, func() apitypes.Case {
		details := to.channel.details()
		return apitypes.Case{Vhost: to.queue.Vhost, Queue: to.queue.Name, Channel: &details, ConsumerTag: to.tag, Returns: returns}
	})
}
