package mqttstate

import "strings"

// The default form gives the topics a/b and a.b one routing key, as RabbitMQ does, and AMQP clients rely on those keys.
// This file has the rules that keep such topics apart between MQTT clients all the same.

// Matches reports whether a filter matches a topic by the rules of MQTT, in which a dot and a star are ordinary
// characters.
func Matches(filter, topic string) bool {
	more := true // the topic has a further level
	for wanted := range strings.SplitSeq(filter, "/") {
		if wanted == "#" {
			return true
		}
		if !more {
			return false
		}
		var level string
		level, topic, more = strings.Cut(topic, "/")
		if wanted != "+" && wanted != level {
			return false
		}
	}
	return !more
}

// separateLevels is how many levels with dots Spellings varies one by one. It varies all further ones together, so
// there are at most 64 spellings.
const separateLevels = 5

// Spellings returns the keys that find the bindings of all filters that match a topic. The first is the topic's own key.
//
// A filter that spells out a level with dots has several words for it, and a filter with "+" has one. So each such
// level has two spellings. For example, a.b/c has the keys a.b.c and a/b.c, and the second finds the binding *.c.
func (f KeyForm) Spellings(topic string) []string {
	keys := []string{f.Key(topic)}
	oneWord := (f | LiteralDots).Key(topic) // It differs from keys[0] only in having slashes for the topic's dots.
	for start, varied := 0, 0; start < len(oneWord); {
		word, _, _ := strings.Cut(oneWord[start:], ".")
		end := start + len(word)
		if varied == separateLevels {
			end = len(oneWord)
		}
		if part := oneWord[start:end]; part != keys[0][start:end] {
			varied++
			for _, key := range keys {
				keys = append(keys, key[:start]+part+key[end:])
			}
		}
		start = end + 1
	}
	return keys
}

// Misleads reports whether a rule for routing keys allows a topic or a filter only because its key looks like that of
// another. The names are those that the rule may contain: of the user and of the client. REQUIRES: the rule allows the
// topic's key.
//
// A rule may be a regular expression, a token's scope or a remote service. So Misleads doesn't read it, but asks it
// about slightly changed topics.
func (f KeyForm) Misleads(topic string, allows func(key string) bool, names ...string) bool {
	allowsTopic := func(topic string) bool { return allows(f.Key(topic)) }
	for _, name := range names {
		if reliesOnLookalike(topic, name, allowsTopic) {
			return true
		}
	}
	return f&LiteralDots == 0 && endsLevelAtDot(topic, allowsTopic)
}

// MayMislead reports whether Misleads would ask any question.
func MayMislead(topic string, names ...string) bool {
	for _, name := range names {
		if hasKeySyntax(name) {
			return true
		}
	}
	return strings.Contains(topic, ".")
}

func hasKeySyntax(name string) bool { return strings.ContainsAny(name, ".*#") }

// likeKey makes a topic look as the default form's key does. Each byte keeps its position.
var likeKey = strings.NewReplacer("/", ".", "+", "*")

// reliesOnLookalike reports whether a rule needs a part of the topic whose key only looks like the name. That is
// ann/lee for the name ann.lee, and a wildcard for the names * and #.
func reliesOnLookalike(topic, name string, allows func(topic string) bool) bool {
	if !hasKeySyntax(name) {
		return false
	}
	isPattern := false
	for word := range strings.SplitSeq(name, ".") {
		isPattern = isPattern || word == "*" || word == "#"
	}
	key := likeKey.Replace(topic)
	for i := range len(key) {
		isLookalike := strings.HasPrefix(key[i:], name) && (isPattern || !strings.HasPrefix(topic[i:], name))
		if isLookalike && !allows(withLetterAt(topic, i+len(name)/2)) {
			return true
		}
	}
	return false
}

// endsLevelAtDot reports whether a rule takes one of the topic's dots for the end of a level. It then needs that dot,
// but allows other text on one side of it. So the rule for the keys that begin with "u.ann." misreads u/ann.lee/inbox,
// but a rule that spells out "spBv1.0." reads spBv1.0/plant correctly.
func endsLevelAtDot(topic string, allows func(topic string) bool) bool {
	if !strings.Contains(topic, ".") || allows(strings.ReplaceAll(topic, ".", "x")) { // Most rules need no dot.
		return false
	}
	for i := range len(topic) {
		isNeededDot := topic[i] == '.' && !allows(topic[:i]+"x"+topic[i+1:])
		if isNeededDot && (allows(withLetterAt(topic, i)) || allows(withLetterAt(topic, i+1))) {
			return true
		}
	}
	return false
}

func withLetterAt(topic string, i int) string { return topic[:i] + "x" + topic[i:] }
