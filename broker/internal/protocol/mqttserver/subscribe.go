package mqttserver

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// maxSubscriptions bounds the subscriptions of a session.
const maxSubscriptions = 10_000

// changeSubscriptions handles SUBSCRIBE and UNSUBSCRIBE.
func (c *connection) changeSubscriptions(ctx context.Context, p mqtt.Packet) error {
	id, list, err := p.Subscriptions(c.version)
	if err != nil {
		return err
	}
	if err := c.commit(ctx); err != nil { // Finish the earlier packets first.
		return err
	}
	if p.Kind == mqtt.KindSubscribe {
		return c.subscribe(ctx, id, list)
	}
	return c.unsubscribe(ctx, id, list)
}

// unsubscribe handles UNSUBSCRIBE.
func (c *connection) unsubscribe(ctx context.Context, id uint16, list []mqtt.Subscription) error {
	results := make([]mqtt.Reason, len(list))
	var ended []*subscription
	for i, given := range list {
		s := c.subscriptions[given.Filter]
		if s == nil {
			results[i] = mqtt.NoSubscription
			continue
		}
		c.unlist(s)
		ended = append(ended, s)
		if c.persistent || s.isShared {
			c.batch.parts |= mqttstate.SubscriptionsPart
		}
		if err := s.end(ctx); err != nil {
			return err
		}
	}
	c.divideSharedIDs() // The remaining shared queues get new ranges of packet ids.
	if err := c.commitEnded(ctx, ended...); err != nil {
		return err
	}
	c.send(func(dst []byte) []byte { return mqtt.AppendResults(dst, c.version, mqtt.KindUnsubAck, id, results) })
	return nil
}

// commitEnded saves the session without some subscriptions, and deletes the shared queues that have lost their last member.
func (c *connection) commitEnded(ctx context.Context, ended ...*subscription) error {
	err := c.commit(ctx)
	if err == nil {
		c.WaitFor(func() { err = c.server.Sessions.DeleteQueues(ctx, c.vhost, nil, sharedQueues(ended)) })
	}
	return err
}

// subscribe handles SUBSCRIBE.
func (c *connection) subscribe(ctx context.Context, id uint16, list []mqtt.Subscription) (err error) {
	c.Access().Watch()
	c.sender.pause() // SUBACK and the retained messages must precede newer messages.
	r := subscribeRequest{conn: c}
	results := make([]mqtt.Reason, len(list))
	for i, given := range list {
		if results[i], err = r.start(ctx, given); err != nil {
			return err
		}
	}
	// This broker's topology may lack a message that was retained before the subscriptions started.
	c.batch.catchesUp = len(r.wantRetained) > 0
	if err := c.commit(ctx); err != nil {
		return err
	}
	// Collect them before SUBACK: a message that is published after it must not also come as a retained one.
	retained, err := r.retainedMessages()
	if err != nil {
		return err
	}
	if err := c.commit(ctx); err != nil { // It has work only if the session now owes retained messages.
		return err
	}
	c.send(func(dst []byte) []byte { return mqtt.AppendResults(dst, c.version, mqtt.KindSubAck, id, results) })
	c.divideSharedIDs()
	c.sender.resume(retained)
	return r.missingRight
}

// subscribeRequest collects the outcome of one SUBSCRIBE.
type subscribeRequest struct {
	conn         *connection
	wantRetained []*subscription // the started subscriptions that get the retained messages
	missingRight error           // it ends the connection, as in RabbitMQ, but only after SUBACK
}

// start starts one subscription, and returns its result for SUBACK. An error ends the connection at once.
func (r *subscribeRequest) start(ctx context.Context, given mqtt.Subscription) (mqtt.Reason, error) {
	c := r.conn
	s, old := newSubscription(c, given), c.subscriptions[given.Filter]
	if s == nil {
		return mqtt.BadFilter, nil
	}
	isNew := old == nil
	if isNew && (len(c.subscriptions) >= maxSubscriptions || !c.admitSubscription(s)) {
		return mqtt.QuotaExceeded, nil
	}
	if err := s.start(ctx, old); err != nil {
		if reasonOf(err).Reason != mqtt.NotAuthorized {
			return 0, err
		}
		r.missingRight = err
		return mqtt.NotAuthorized, nil
	}
	if !s.isShared && s.Options.WantsRetained(isNew) {
		r.wantRetained = append(r.wantRetained, s)
	}
	return mqtt.Reason(s.Options.QoS()), nil // The code for success is the granted QoS.
}

// retainedMessages returns the retained messages for the started subscriptions.
func (r *subscribeRequest) retainedMessages() (retained []outgoing, err error) {
	size := 0
	for _, s := range r.wantRetained {
		before := len(retained)
		retained = r.conn.appendRetained(retained, s)
		r.conn.owed.note(s, retained[before:])
		size += sizeOf(retained[before:])
		if size > maxRetainedWaiting {
			return nil, errManyRetained
		}
	}
	return retained, nil
}
