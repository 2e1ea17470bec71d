package users

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// TopicPermission restricts the routing keys that a user may use to publish to a topic exchange and
// to bind from it. In the two regular expressions, {username} and {vhost} expand to the actual names,
// and {client_id} to the id of an MQTT client.
// Without a TopicPermission all keys are allowed.
type TopicPermission struct {
	User, Vhost, Exchange string
	Write, Read           string
}

// Key identifies the topic permission.
func (p TopicPermission) Key() objects.Key {
	return objects.Key{Vhost: p.Vhost, Owner: p.User, Name: p.Exchange}
}

type topicKey struct{ vhost, exchange string }

type topicPermission struct {
	TopicPermission
	write, read namePattern
}

const clientVariable = "{client_id}"

// newTopicPermission compiles a permission, after it has replaced {username} and {vhost}. The parameter "more"
// lists further variables, each followed by its value. A value in that list overrides the usual value of {username}
// or {vhost}.
func newTopicPermission(p TopicPermission, more ...string) (compiled *topicPermission, err error) {
	names := strings.NewReplacer(append(more, "{username}", regexp.QuoteMeta(p.User), "{vhost}", regexp.QuoteMeta(p.Vhost))...)
	compiled = &topicPermission{TopicPermission: p}
	if compiled.write, err = compilePattern(names.Replace(p.Write)); err == nil {
		compiled.read, err = compilePattern(names.Replace(p.Read))
	}
	return compiled, err
}

// CheckTopicPermission returns why a new topic permission is invalid, or "".
func CheckTopicPermission(p *TopicPermission) string {
	for _, field := range []struct{ name, pattern string }{{"write", p.Write}, {"read", p.Read}} {
		if err := objects.CheckPattern(field.pattern); err != nil {
			return "invalid_regexp: " + field.name + ": " + err.Error()
		}
	}
	if _, err := newTopicPermission(*p); err != nil {
		return "invalid_regexp: after replacing {username} and {vhost}: " + err.Error()
	}
	if len(p.Exchange) > objects.MaxName {
		return fmt.Sprintf("its exchange's name has more than %d bytes", objects.MaxName)
	}
	return ""
}

// PutTopicPermission sets a topic permission. It fails for an invalid expression, or an exchange's name that is too long.
// REQUIRES: the user exists.
func (s *State) PutTopicPermission(p TopicPermission) error {
	compiled, err := newTopicPermission(p)
	if err != nil {
		return err
	}
	if len(p.Exchange) > objects.MaxName {
		return ErrInvalid
	}
	base.Put(&s.users[p.User].topics, topicKey{p.Vhost, p.Exchange}, compiled)
	return nil
}

// DeleteTopicPermission removes a user's topic permission for one exchange, or for all exchanges of the vhost. It
// reports whether there was any. REQUIRES: the user exists.
func (s *State) DeleteTopicPermission(user, vhost, exchange string, all bool) bool {
	topics := s.users[user].topics
	before := len(topics)
	maps.DeleteFunc(topics, func(k topicKey, _ *topicPermission) bool { return k.vhost == vhost && (all || k.exchange == exchange) })
	return len(topics) < before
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
