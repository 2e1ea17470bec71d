package users

import (
	"regexp"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

// TopicAccess describes how a user wants to use a topic exchange.
type TopicAccess struct {
	User            string
	Client          string // the id of an MQTT client, or "" for another client
	Action          Action // Write for publishing to the exchange, and Read for binding from it
	Vhost, Exchange string
	LiteralDots     bool // the exchange's routing keys have the form mqttstate.LiteralDots
}

// RefusedKey returns the first of the routing keys that the user's topic permission refuses, if there is one.
func (s *State) RefusedKey(a TopicAccess, key string, more ...string) (refused string, found bool) {
	u := s.users[a.User]
	if u == nil || len(u.topics) == 0 {
		return "", false
	}
	p := u.topics[topicKey{a.Vhost, a.Exchange}]
	if p == nil {
		return "", false
	}
	if variables := a.variablesFor(&p.TopicPermission); len(variables) > 0 {
		var err error
		if p, err = newTopicPermission(p.TopicPermission, variables...); err != nil {
			return key, true
		}
	}
	allowed := &p.write
	if a.Action == Read {
		allowed = &p.read
	}
	for _, key := range append([]string{key}, more...) {
		if !allowed.matches(key) {
			return key, true
		}
	}
	return "", false
}

// TopicRule returns a user's present topic permission for an exchange, as a test of routing keys. The test needs no
// lock, so it suits long lists.
func (s *State) TopicRule(a TopicAccess) func(key string) bool {
	u, where := s.users[a.User], topicKey{a.Vhost, a.Exchange}
	if u == nil || u.topics[where] == nil {
		return func(string) bool { return u != nil }
	}
	given := u.topics[where].TopicPermission
	p, err := newTopicPermission(given, a.variablesFor(&given)...)
	switch {
	case err != nil:
		return func(string) bool { return false }
	case a.Action == Read:
		return p.read.matches
	}
	return p.write.matches
}

// variablesFor returns the variables whose values differ from those in the stored permission, each followed by its
// value. If there are any, the caller must compile the permission again.
//
// With LiteralDots, MQTT's topic ann/lee has the routing key ann.lee. So {username} would give the user ann.lee the
// topics below ann/lee, which belong to the user ann. To prevent that, each name is converted as a topic is. This
// holds for the clients of all protocols.
func (a *TopicAccess) variablesFor(p *TopicPermission) (pairs []string) {
	add := func(variable, value string) {
		if strings.Contains(p.Write, variable) || strings.Contains(p.Read, variable) {
			pairs = append(pairs, variable, regexp.QuoteMeta(value))
		}
	}
	client := a.Client
	if a.LiteralDots {
		client = swapDots(client)
		if user := swapDots(p.User); user != p.User {
			add("{username}", user)
		}
		if strings.Contains(p.Vhost, ".") { // The vhost "/" keeps its name.
			add("{vhost}", swapDots(p.Vhost))
		}
	}
	if client != "" {
		add(clientVariable, client)
	}
	return pairs
}

// swapDots swaps dots and slashes. It avoids KeyForm.AppendKey, which would also turn a plus into a wildcard.
func swapDots(name string) string {
	return string(mqttstate.LiteralDots.AppendTopic(nil, []byte(name)))
}
