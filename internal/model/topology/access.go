package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Package users decides what a user may do. The checks in this file add the facts about vhosts and exchanges, and
// return RabbitMQ's errors.

// Users returns the users and their permissions. The caller must not change them.
func (s *State) Users() *users.State { return &s.users }

// AccessVersion returns a number that changes with every change of a user, permission or vhost.
// Results of CheckAccess may be cached while the number stays the same.
func (s *State) AccessVersion() uint64 { return s.access }

// CheckVhost returns nil if the user may open the vhost. Otherwise it returns the error 530 that
// answers connection.open.
func (s *State) CheckVhost(user, vhost string) *amqp.Error {
	if s.vhosts[vhost] == nil {
		return NoSuchVhost(vhost)
	}
	if !s.users.MayOpen(user, vhost) {
		return VhostRefused(vhost, user)
	}
	return nil
}

// CheckAccess returns nil if the user may perform the action on the resource. Otherwise it returns
// error 403, which closes the channel. CheckAccess runs a regular expression, so cache the result while
// AccessVersion is unchanged.
func (s *State) CheckAccess(user, vhost string, action users.Action, kind ResourceKind, name string) *amqp.Error {
	asked := name
	if kind == ExchangeKind && name == "" {
		asked = "amq.default" // Permissions know the default exchange by this name.
	}
	if s.users.Permits(user, vhost, action, asked) {
		return nil
	}
	return AccessRefused(action, kind, asked, vhost, user)
}

// CheckTopics returns error 403 unless the user may use all the given keys. The action Write means
// publishing to x, and Read means binding from x. Only topic exchanges are restricted.
func (s *State) CheckTopics(user string, action users.Action, x *Exchange, key string, more ...string) *amqp.Error {
	return s.CheckClientTopics(user, "", action, x, key, more...)
}

// CheckClientTopics is like CheckTopics, for an MQTT client with the given id, or with "" for another client.
func (s *State) CheckClientTopics(user, client string, action users.Action, x *Exchange, key string, more ...string) *amqp.Error {
	if x == nil || x.EffectiveKind() != "topic" {
		return nil
	}
	access := users.TopicAccess{User: user, Client: client, Action: action, Vhost: x.Vhost, Exchange: x.Name}
	// A permission may contain variables, such as {username}. If MQTT's topics become this exchange's routing keys
	// by swapping dots and slashes (LiteralDots), the variables' values need the same swap.
	access.LiteralDots = s.mqtt.topicKeys.hasLiteralDots(x.Name)
	if refused, found := s.users.RefusedKey(access, key, more...); found {
		return TopicRefused(refused, x.Name, x.Vhost, user)
	}
	return nil
}

// TopicRule returns a function that reports whether a user's topic permission for an exchange allows a routing key.
// The function keeps a copy of the present permission, so it may be called without the State's lock.
func (s *State) TopicRule(user string, action users.Action, vhost, exchange string) func(key string) bool {
	access := users.TopicAccess{User: user, Action: action, Vhost: vhost, Exchange: exchange}
	access.LiteralDots = s.mqtt.topicKeys.hasLiteralDots(exchange)
	return s.users.TopicRule(access)
}
