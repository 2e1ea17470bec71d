package topology

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// TopicPermission restricts the routing keys that a user may use to publish to a topic exchange and
// to bind from it. In the two regular expressions, {username} and {vhost} expand to the actual names,
// and {client_id} to the id of an MQTT client.
// Without a TopicPermission all keys are allowed.
type TopicPermission struct {
	User, Vhost, Exchange string
	Write, Read           string
}

type topicKey struct{ vhost, exchange string }

type topicPermission struct {
	TopicPermission
	write, read namePattern
}

const clientVariable = "{client_id}"

// newTopicPermission compiles a permission. It leaves clientVariable alone, unless more replaces it.
func newTopicPermission(p TopicPermission, more ...string) (compiled *topicPermission, err error) {
	names := strings.NewReplacer(append(more, "{username}", regexp.QuoteMeta(p.User), "{vhost}", regexp.QuoteMeta(p.Vhost))...)
	compiled = &topicPermission{TopicPermission: p}
	if compiled.write, err = compilePattern(names.Replace(p.Write)); err == nil {
		compiled.read, err = compilePattern(names.Replace(p.Read))
	}
	return compiled, err
}

type putTopicPermission struct {
	permission TopicPermission
	// If remove is set, the op deletes the permission. If the field "all" is set too, the op deletes
	// every topic permission of the user in the vhost.
	remove, all bool
}

func (o putTopicPermission) apply(s *State, _ *Effects) OpResult {
	p := o.permission
	u := s.users[p.User]
	switch {
	case u == nil:
		return OpResult{Code: NoUser, Name: p.User}
	case s.vhosts[p.Vhost] == nil:
		return OpResult{Code: NoVhost, Name: p.Vhost}
	}
	key := topicKey{p.Vhost, p.Exchange}
	if o.remove {
		before := len(u.topics)
		maps.DeleteFunc(u.topics, func(k topicKey, _ *topicPermission) bool { return k == key || (o.all && k.vhost == p.Vhost) })
		if len(u.topics) == before {
			return OpResult{Code: Missing, Name: p.User}
		}
		s.access++
		return OpResult{}
	}
	compiled, err := newTopicPermission(p)
	if err != nil || len(p.Exchange) > maxName {
		return OpResult{Code: Invalid, Name: p.User}
	}
	s.access++
	if u.topics == nil {
		u.topics = make(map[topicKey]*topicPermission)
	}
	u.topics[key] = compiled
	return OpResult{}
}

func parseTopicPermission(r *varint.Reader) op {
	o := putTopicPermission{}
	r.Flags(&o.remove, &o.all)
	p := &o.permission
	p.User, p.Vhost, p.Exchange = r.Text(), r.Text(), r.Text()
	p.Write, p.Read = r.Text(), r.Text()
	return o
}

// AppendPutTopicPermission gives a user a topic permission.
func AppendPutTopicPermission(dst []byte, p TopicPermission) []byte {
	return appendTopicPermission(dst, p, false, false)
}

// AppendDeleteTopicPermission removes one or all of a user's topic permissions in a vhost.
func AppendDeleteTopicPermission(dst []byte, user, vhost, exchange string, all bool) []byte {
	return appendTopicPermission(dst, TopicPermission{User: user, Vhost: vhost, Exchange: exchange}, true, all)
}

func appendTopicPermission(dst []byte, p TopicPermission, flags ...bool) []byte {
	dst = varint.AppendFlags(append(dst, byte(opPutTopicPermission)), flags...)
	return varint.AppendTexts(dst, p.User, p.Vhost, p.Exchange, p.Write, p.Read)
}

// TopicPermissions lists all topic permissions, sorted by user, vhost and exchange.
func (s *State) TopicPermissions() (list []TopicPermission) {
	for _, name := range slices.Sorted(maps.Keys(s.users)) {
		topics := s.users[name].topics
		keys := base.Sorted(maps.Keys(topics), func(a, b topicKey) int {
			return strings.Compare(a.vhost+"\x00"+a.exchange, b.vhost+"\x00"+b.exchange)
		})
		for _, key := range keys {
			list = append(list, topics[key].TopicPermission)
		}
	}
	return list
}

// CheckTopics returns error 403 unless the user may use all the given keys. The action Write means
// publishing to x, and Read means binding from x. Only topic exchanges are restricted.
func (s *State) CheckTopics(user string, action Action, x *Exchange, key string, more ...string) *amqp.Error {
	return s.CheckClientTopics(user, "", action, x, key, more...)
}

// CheckClientTopics is like CheckTopics, for an MQTT client with the given id, or with "" for another client.
func (s *State) CheckClientTopics(user, client string, action Action, x *Exchange, key string, more ...string) *amqp.Error {
	u := s.users[user]
	if x == nil || u == nil || len(u.topics) == 0 || x.EffectiveKind() != "topic" {
		return nil
	}
	p := u.topics[topicKey{x.Vhost, x.Name}]
	if p == nil {
		return nil
	}
	if more := s.variablesFor(&p.TopicPermission, client); len(more) > 0 {
		var err error
		if p, err = newTopicPermission(p.TopicPermission, more...); err != nil {
			return TopicRefused(key, x.Name, x.Vhost, user)
		}
	}
	allowed := &p.write
	if action == Read {
		allowed = &p.read
	}
	for _, key := range append([]string{key}, more...) {
		if !allowed.matches(key) {
			return TopicRefused(key, x.Name, x.Vhost, user)
		}
	}
	return nil
}

// TopicRule returns a user's present topic permission for an exchange, as a test of routing keys. The test needs no
// lock, so it suits long lists.
func (s *State) TopicRule(user string, action Action, vhost, exchange string) func(key string) bool {
	u, where := s.users[user], topicKey{vhost, exchange}
	if u == nil || u.topics[where] == nil {
		return func(string) bool { return u != nil }
	}
	given := u.topics[where].TopicPermission
	p, err := newTopicPermission(given, s.variablesFor(&given, "")...)
	switch {
	case err != nil:
		return func(string) bool { return false }
	case action == Read:
		return p.read.matches
	}
	return p.write.matches
}

// variablesFor returns the variables, each with its value, for which a permission must be compiled again.
//
// With mqttstate.LiteralDots, a name stands in a key as it does for an MQTT topic. The user ann.lee would otherwise get
// the topics below ann/lee, which are ann's. That holds for the clients of all protocols.
func (s *State) variablesFor(p *TopicPermission, client string) (pairs []string) {
	add := func(variable, value string) {
		if strings.Contains(p.Write, variable) || strings.Contains(p.Read, variable) {
			pairs = append(pairs, variable, regexp.QuoteMeta(value))
		}
	}
	if s.topicKeys.Form&mqttstate.LiteralDots != 0 && p.Exchange == s.topicKeys.Exchange {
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

// swapDots swaps dots and slashes. AppendKey would also turn a plus into a wildcard.
func swapDots(name string) string {
	return string(mqttstate.LiteralDots.AppendTopic(nil, []byte(name)))
}
