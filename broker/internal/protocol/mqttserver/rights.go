package mqttserver

import (
	"errors"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// CheckRights implements messaging.RightsChecker. It ends the connection if the user has lost the right to a
// subscription, because MQTT can't say that one subscription has ended.
func (p peer) CheckRights() {
	err := p.c.checkSubscriptions()
	if err == nil {
		return
	}
	for _, ch := range p.c.consumers {
		ch.Await()
		ch.ReleaseAtClose()
	}
	p.c.report(err)
}

// checkSubscriptions returns an error if the user may no longer have one of the subscriptions.
//
// A persistent session with such a subscription can't be resumed either. Its queue may hold messages that the user must
// not get, and dropping them would make a mistaken revocation final. So the session stays as it is, until the right
// returns or the client starts clean.
func (c *connection) checkSubscriptions() error {
	for _, s := range base.InKeyOrder(c.subscriptions) {
		why := c.Access().RevokedQueue(s.queue())
		if why == nil {
			why = c.Access().RevokedBinding(c.server.Exchange, s.key)
		}
		if why == nil {
			why = s.revokedSpelling()
		}
		if why != nil {
			return mqtt.Errorf(mqtt.NotAuthorized, "the session's subscription to %.200q is no longer allowed: %s", s.Filter, why.Reason())
		}
	}
	return nil
}

// revokedSpelling is spelling.check for an existing subscription, which an unavailable backend must not end.
func (s *subscription) revokedSpelling() *amqp.Error {
	refusal, isRefused := errors.AsType[*amqp.Error](s.conn.spelling.check(users.Read, s.topics))
	if !isRefused || refusal.Temporary {
		return nil
	}
	return refusal
}
