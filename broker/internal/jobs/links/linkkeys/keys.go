package linkkeys

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// Reader reads the keys of a JSON object, and removes each key that it has read, so that only the
// unknown keys remain. It remembers a description of the first problem. That description never quotes
// a value, because a value may hold a secret.
type Reader struct {
	Object  map[string]any
	Problem string
}

// DecodeJSON decodes a value as Reader needs it, and reports whether the value fits the target.
func DecodeJSON(value string, target any) bool {
	decoder := json.NewDecoder(strings.NewReader(value))
	decoder.UseNumber()
	return decoder.Decode(target) == nil
}

// Fail records a problem, unless there is one already.
func (k *Reader) Fail(format string, args ...any) {
	if k.Problem == "" {
		k.Problem = fmt.Sprintf(format, args...)
	}
}

// Take removes a key that may have several names: the current name, followed by legacy names. It
// returns the first of those names that is present, with its value.
func (k *Reader) Take(names ...string) (name string, value any, ok bool) {
	for _, candidate := range names {
		if v, present := k.Object[candidate]; present && !ok {
			name, value, ok = candidate, v, true
		}
		delete(k.Object, candidate)
	}
	return name, value, ok
}

// Text returns a string of at most MaxName bytes, or nil if the key is absent.
func (k *Reader) Text(key string) *string {
	_, value, ok := k.Take(key)
	if !ok {
		return nil
	}
	s, isText := value.(string)
	if !isText || len(s) > pumps.MaxName {
		k.Fail("%s should be a string of at most %d bytes", key, pumps.MaxName)
	}
	return &s
}

// Name returns a string that must not be empty, or "" if the key is absent.
func (k *Reader) Name(key string) string {
	s := k.Text(key)
	if s != nil && *s == "" {
		k.Fail("%s should not be empty", key)
	}
	return link.OrEmpty(s)
}

// Choice returns one of the given words. The first word is the default.
func (k *Reader) Choice(key string, words ...string) string {
	_, value, ok := k.Take(key)
	if word, _ := value.(string); slices.Contains(words, word) {
		return word
	}
	if ok {
		k.Fail("%s should be one of %s", key, strings.Join(words, ", "))
	}
	return words[0]
}

// Flag takes a boolean, whose default is false.
func (k *Reader) Flag(names ...string) bool {
	name, value, ok := k.Take(names...)
	set, isFlag := value.(bool)
	if ok && !isFlag {
		k.Fail("%s should be true or false", name)
	}
	return set
}

// Whole returns a whole number in the range [0, most].
func (k *Reader) Whole(most int64, names ...string) (n int64, ok bool) {
	name, value, ok := k.Take(names...)
	number, _ := value.(json.Number)
	n, err := number.Int64()
	if ok && (err != nil || n < 0 || n > most) {
		k.Fail("%s should be a whole number from 0 to %d", name, most)
	}
	return n, ok
}

// Nested returns the keys of an object inside this one. The caller must pass the result to FinishNested.
func (k *Reader) Nested(names ...string) (name string, inner *Reader) {
	name, value, ok := k.Take(names...)
	object, isObject := value.(map[string]any)
	// Erlang and PHP print an empty object as [].
	if list, isList := value.([]any); ok && !isObject && (!isList || len(list) > 0) {
		k.Fail("%s should be an object", name)
	}
	return name, &Reader{Object: object}
}

// FinishNested finishes the reader of a nested object, and records its problem.
func (k *Reader) FinishNested(name string, inner *Reader) {
	if problem := inner.Finish(); problem != "" {
		k.Fail("%s: %s", name, problem)
	}
}

// Texts returns an object whose values are strings. If the function known is not nil, texts keeps only
// the names that the function accepts.
func (k *Reader) Texts(key string, known func(name string) bool) map[string]string {
	_, inner := k.Nested(key)
	texts := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(inner.Object)) {
		if known == nil || known(name) {
			texts[name] = *inner.Text(name)
		} else {
			inner.Take(name) // RabbitMQ accepts and ignores such a key.
		}
	}
	k.FinishNested(key, inner)
	return texts
}

// Table returns an object as an AMQP table.
func (k *Reader) Table(key string) amqp091.Table {
	_, inner := k.Nested(key)
	if hasLongName(inner.Object) {
		k.Fail("%s has a name of more than %d bytes", key, pumps.MaxName)
	}
	return tables.ForClient(inner.Object)
}

// hasLongName reports whether decoded JSON has a name, at any depth, that is too long for an AMQP table.
func hasLongName(value any) bool {
	object, _ := value.(map[string]any)
	for name, inner := range object {
		if len(name) > pumps.MaxName || hasLongName(inner) {
			return true
		}
	}
	list, _ := value.([]any)
	return slices.ContainsFunc(list, hasLongName)
}

// Finish returns the first problem. If there are unknown keys, it reports those instead, because a
// misspelled key often explains the other problems.
func (k *Reader) Finish() (problem string) {
	if len(k.Object) > 0 {
		unknown := slices.Sorted(maps.Keys(k.Object))
		for i, name := range unknown {
			if strings.Contains(name, "://") {
				unknown[i] = pumps.RedactURI(name)
			}
		}
		return fmt.Sprintf("Unrecognised terms: %.200s", strings.Join(unknown, ", "))
	}
	return k.Problem
}
