package links

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// keyReader reads the keys of a JSON object, and removes each key that it has read, so that only the
// unknown keys remain. It remembers a description of the first problem. That description never quotes
// a value, because a value may hold a secret.
type keyReader struct {
	object  map[string]any
	problem string
}

// decodeJSON decodes a value as keyReader needs it, and reports whether the value fits the target.
func decodeJSON(value string, target any) bool {
	decoder := json.NewDecoder(strings.NewReader(value))
	decoder.UseNumber()
	return decoder.Decode(target) == nil
}

func (k *keyReader) fail(format string, args ...any) {
	if k.problem == "" {
		k.problem = fmt.Sprintf(format, args...)
	}
}

// take removes a key that may have several names: the current name, followed by legacy names. It
// returns the first of those names that is present, with its value.
func (k *keyReader) take(names ...string) (name string, value any, ok bool) {
	for _, candidate := range names {
		if v, present := k.object[candidate]; present && !ok {
			name, value, ok = candidate, v, true
		}
		delete(k.object, candidate)
	}
	return name, value, ok
}

// text returns a string of at most maxName bytes, or nil if the key is absent.
func (k *keyReader) text(key string) *string {
	_, value, ok := k.take(key)
	if !ok {
		return nil
	}
	s, isText := value.(string)
	if !isText || len(s) > maxName {
		k.fail("%s should be a string of at most %d bytes", key, maxName)
	}
	return &s
}

// name returns a string that must not be empty, or "" if the key is absent.
func (k *keyReader) name(key string) string {
	s := k.text(key)
	if s != nil && *s == "" {
		k.fail("%s should not be empty", key)
	}
	return orEmpty(s)
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// choice returns one of the given words. The first word is the default.
func (k *keyReader) choice(key string, words ...string) string {
	_, value, ok := k.take(key)
	if word, _ := value.(string); slices.Contains(words, word) {
		return word
	}
	if ok {
		k.fail("%s should be one of %s", key, strings.Join(words, ", "))
	}
	return words[0]
}

func (k *keyReader) flag(names ...string) bool {
	name, value, ok := k.take(names...)
	set, isFlag := value.(bool)
	if ok && !isFlag {
		k.fail("%s should be true or false", name)
	}
	return set
}

// whole returns a whole number in the range [0, most].
func (k *keyReader) whole(most int64, names ...string) (n int64, ok bool) {
	name, value, ok := k.take(names...)
	number, _ := value.(json.Number)
	n, err := number.Int64()
	if ok && (err != nil || n < 0 || n > most) {
		k.fail("%s should be a whole number from 0 to %d", name, most)
	}
	return n, ok
}

// nested returns the keys of an object inside this one. The caller must pass the result to finishNested.
func (k *keyReader) nested(names ...string) (name string, inner *keyReader) {
	name, value, ok := k.take(names...)
	object, isObject := value.(map[string]any)
	// Erlang and PHP print an empty object as [].
	if list, isList := value.([]any); ok && !isObject && (!isList || len(list) > 0) {
		k.fail("%s should be an object", name)
	}
	return name, &keyReader{object: object}
}

func (k *keyReader) finishNested(name string, inner *keyReader) {
	if problem := inner.finish(); problem != "" {
		k.fail("%s: %s", name, problem)
	}
}

// texts returns an object whose values are strings. If the function known is not nil, texts keeps only
// the names that the function accepts.
func (k *keyReader) texts(key string, known func(name string) bool) map[string]string {
	_, inner := k.nested(key)
	texts := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(inner.object)) {
		if known == nil || known(name) {
			texts[name] = *inner.text(name)
		} else {
			inner.take(name) // RabbitMQ accepts and ignores such a key.
		}
	}
	k.finishNested(key, inner)
	return texts
}

// table returns an object as an AMQP table.
func (k *keyReader) table(key string) amqp091.Table {
	_, inner := k.nested(key)
	if hasLongName(inner.object) {
		k.fail("%s has a name of more than %d bytes", key, maxName)
	}
	return tables.Convert[amqp091.Table](inner.object)
}

// hasLongName reports whether decoded JSON has a name, at any depth, that is too long for an AMQP table.
func hasLongName(value any) bool {
	object, _ := value.(map[string]any)
	for name, inner := range object {
		if len(name) > maxName || hasLongName(inner) {
			return true
		}
	}
	list, _ := value.([]any)
	return slices.ContainsFunc(list, hasLongName)
}

// finish returns the first problem. If there are unknown keys, it reports those instead, because a
// misspelled key often explains the other problems.
func (k *keyReader) finish() (problem string) {
	if len(k.object) > 0 {
		unknown := slices.Sorted(maps.Keys(k.object))
		for i, name := range unknown {
			if strings.Contains(name, "://") {
				unknown[i] = RedactURI(name)
			}
		}
		return fmt.Sprintf("Unrecognised terms: %.200s", strings.Join(unknown, ", "))
	}
	return k.problem
}
