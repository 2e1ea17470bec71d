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
	LiteralDots     bool // MQTT's topics become this exchange's routing keys by swapping dots and slashes
}

// RefusedKey returns the first of the routing keys that the user's topic permission refuses, if there is one.
//
// A topic permission only narrows the user's permission for the exchange. So RefusedKey refuses nothing to a name
// that has no topic permission, even if no such user exists. The name Operator needs that: it has all rights, but is
// not a user. REQUIRES: the caller also checks the permission for the exchange (Permits), which refuses a deleted user.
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
			return key, true // A permission that doesn't compile allows nothing.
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

// TopicRule returns a function that reports whether a user's topic permission for an exchange allows a routing key.
// The function keeps a copy of the present permission, so it can filter a long list without the topology's lock.
func (s *State) TopicRule(a TopicAccess) func(key string) bool {
	u, where := s.users[a.User], topicKey{a.Vhost, a.Exchange}
	if u == nil || u.topics[where] == nil {
		// Without a topic permission, a user may use all keys. Unlike in RefusedKey, an unknown user may use none.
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

// variablesFor returns pairs of a variable and its value. A stored permission is compiled with the plain names for
// {username} and {vhost}, and without a value for {client_id}. The result lists the variables that need another
// value for this access. If there are any, the caller must compile the permission again.
//
// With LiteralDots, the plain names are unsafe. Suppose that each user may use the keys that begin with {username}.
// MQTT's topic ann/lee is then meant for the user "ann". But its routing key is ann.lee, which a user named "ann.lee"
// could use too. To prevent that, dots and slashes are swapped in each name, as they are in a topic: the user
// "ann.lee" gets the keys that begin with ann/lee. The names are swapped for the clients of all protocols.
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
		if strings.Contains(p.Vhost, ".") { // Only a name with a dot is swapped, so "/" doesn't become ".".
			add("{vhost}", swapDots(p.Vhost))
		}
	}
	if client != "" {
		add(clientVariable, client)
	}
	return pairs
}

// swapDots swaps dots and slashes. The conversions from topic to key and from key to topic both do that. This
// function uses the second, because the first would also turn a plus into a wildcard.
func swapDots(name string) string {
	return string(mqttstate.LiteralDots.AppendTopic(nil, []byte(name)))
}
