package mqttserver

import (
	"errors"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The topics a/b and a.b have one routing key by default, so that AMQP clients and stored bindings work as with
// RabbitMQ. Between MQTT clients they are still two topics:
//
//	routing      a topic with a dot also reaches the filters with "+" for its level  finderFor
//	sending      a filter gets an MQTT client's message only if it matches the topic  subscription.refusal
//	retaining    each topic has a key of its own                                      topology.MQTT.RetainedForm
//	rights       no rule may take a dot for the end of a level                        spelling.check
//
// The other way would be to give dots a spelling of their own in all keys, as the form LiteralDots does. But then the
// bindings and the keys of existing AMQP programs would silently miss their messages.

// isExact is false if the operator has asked for RabbitMQ's matching, in which a dot is a slash and a star a wildcard.
func (s *Server) isExact() bool { return s.DotsSeparate == nil || !*s.DotsSeparate }

// finderFor returns the rules for routing an MQTT client's message, or nil if its key says all.
func (s *Server) finderFor(form mqttstate.KeyForm, topic []byte) messaging.Finder {
	if !hasDot(topic) || !s.isExact() || form&mqttstate.LiteralDots != 0 {
		return nil
	}
	return dottedTopic{form, string(topic)}.find
}

// dottedTopic routes a topic with a dot, in a form that spells the dot like a slash.
type dottedTopic struct {
	form  mqttstate.KeyForm
	topic string
}

// find is a messaging.Finder. It routes twice: once for the queues of MQTT, and once for all others.
func (d dottedTopic) find(s *topology.State, vhost string, exchange []byte, m topology.Message, dst []*topology.Queue) ([]*topology.Queue, bool, error) {
	forMQTT := m
	forMQTT.More = d.form.Spellings(d.topic)[1:]
	forMQTT.Deduplicated = nil
	ours, _, err := s.RouteMessage(vhost, exchange, forMQTT, nil)
	if err != nil {
		return dst, false, err
	}
	ours = slices.DeleteFunc(ours, func(q *topology.Queue) bool { return !isOurs(q) })
	if d.misleadsAUser(s, s.Exchange(vhost, string(exchange))) {
		// Normally the sender skips a lookalike. But that user could also read its session's queue with AMQP.
		ours = slices.DeleteFunc(ours, func(q *topology.Queue) bool { return s.MQTT().Of(vhost).Declines(q.Name, d.topic) })
		m.Key = []byte((d.form | mqttstate.LiteralDots).Key(d.topic))
	}
	others, varies, err := s.RouteMessage(vhost, exchange, m, dst)
	return append(slices.DeleteFunc(others, isOurs), ours...), varies, err
}

// isOurs reports whether a queue belongs to a session, to a shared subscription or to a hub.
func isOurs(q *topology.Queue) bool {
	return strings.HasPrefix(q.Name, mqttstate.QueuePrefix) || (strings.HasPrefix(q.Name, hubPrefix) && q.IsInternal())
}

// misleadsAUser reports whether a user could read the topic with AMQP or STOMP, but not with MQTT. For example, ann may
// bind u.ann.#, which matches the key of u/ann.lee/inbox. It checks only the users whose names end at one of the topic's
// dots, because a vhost may have a user for each device.
func (d dottedTopic) misleadsAUser(s *topology.State, x *topology.Exchange) bool {
	for level := range strings.SplitSeq(d.topic, "/") {
		for end := range len(level) {
			for start := 0; level[end] == '.' && start < end; start++ {
				if d.misleads(s, x, level[start:end]) {
					return true
				}
			}
		}
	}
	return false
}

func (d dottedTopic) misleads(s *topology.State, x *topology.Exchange, user string) bool {
	if s.Users().Named(user) == nil {
		return false
	}
	allows := func(key string) bool { return s.CheckTopics(user, users.Read, x, key) == nil }
	return allows(d.form.Key(d.topic)) && d.form.Misleads(d.topic, allows)
}

// maxSpelled bounds the topics that a connection remembers as checked.
const maxSpelled = 32

// spelling makes the check of a connection's topics that follows the check of their keys. The reader owns it.
type spelling struct {
	conn *connection
	// passed holds the topics that the client may publish to, while the versions of the rights stay the same.
	passed   map[string]bool
	versions [2]uint64 // of the topology's rights, and of the login's
}

// check refuses a topic or a filter whose key the user's rights allow only because it looks like another
// topic's. REQUIRES: they allow the key.
func (p *spelling) check(action users.Action, topic string) error {
	c, a := p.conn, p.conn.Access()
	if !c.server.isExact() || !mqttstate.MayMislead(topic, a.User, c.client) {
		return nil
	}
	var outage error
	allows := func(key string) bool {
		err := a.FirstLocalRefusal(func(s *topology.State) *amqp.Error {
			return a.CheckTopics(s, action, s.Exchange(c.vhost, c.server.Exchange), key)
		})
		if refusal, is := errors.AsType[*amqp.Error](err); is && refusal.Temporary {
			outage = err
		}
		return err == nil
	}
	isMisled := c.form.Misleads(topic, allows, a.User, c.client)
	if isMisled && outage == nil {
		return refusedSpelling(topic, a.User)
	}
	return outage
}

func refusedSpelling(topic, user string) *amqp.Error {
	return amqp.AccessRefused("access to topic '%s' refused for user '%s': its permission allows only another topic with the same routing key", topic, user).
		OfKind(amqp.KindNoPermission)
}

// checkPublished is check for a publish. It asks nothing for a topic that the client has just used.
func (p *spelling) checkPublished(topic []byte) error {
	c := p.conn
	if !hasDot(topic) && !mqttstate.MayMislead("", c.Access().User, c.client) {
		return nil
	}
	versions := [2]uint64{1: c.Access().Version()}
	c.server.Store.View(func(s *topology.State) { versions[0] = s.AccessVersion() })
	if p.versions == versions && p.passed[string(topic)] {
		return nil
	}
	if p.versions != versions || len(p.passed) == maxSpelled {
		p.passed, p.versions = nil, versions
	}
	if err := p.check(users.Write, string(topic)); err != nil {
		return err
	}
	base.Put(&p.passed, string(topic), true)
	return nil
}

// mayRead returns an error unless the user may subscribe to the filter. It checks no queue.
func (s *subscription) mayRead() error {
	c := s.conn
	if err := c.Access().MayBind(c.server.Exchange, s.key); err != nil {
		return err
	}
	return c.spelling.check(users.Read, s.topics)
}
