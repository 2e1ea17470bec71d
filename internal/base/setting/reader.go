package setting

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Note says why a setting is not applied as written. It never quotes a value that may be a secret.
type Note struct {
	Key, Why string
	Kind     Kind
}

// Kind says how much a Note matters.
type Kind int

// The kinds of notes.
const (
	Needless Kind = iota // the setting has no effect that clients depend on
	Differs              // it applies, but not exactly as in RabbitMQ
	Unknown              // there is no such setting, or no such choice
	Refused              // the broker must not run with it
)

// Reader converts settings with the keys of rabbitmq.conf. It collects a note for each wrong value, and remembers
// which keys nobody has asked for. So the code that reads a setting is the only place that lists it.
type Reader struct {
	Notes []Note

	settings, unread map[string]string
}

// NewReader returns a reader of the given values, which it does not change.
func NewReader(settings map[string]string) *Reader {
	return &Reader{settings: settings, unread: maps.Clone(settings)}
}

// Unread returns the keys that nothing has read or refused, sorted.
func (r *Reader) Unread() []string { return slices.Sorted(maps.Keys(r.unread)) }

// Note adds a note.
func (r *Reader) Note(key string, kind Kind, why string) {
	r.Notes = append(r.Notes, Note{key, why, kind})
}

// Refuse adds a refusal, which replaces an earlier reason why the key has no effect.
func (r *Reader) Refuse(key, why string) {
	delete(r.unread, key)
	r.Notes = slices.DeleteFunc(r.Notes, func(n Note) bool { return n.Key == key && n.Kind != Differs })
	r.Note(key, Refused, why)
}

// RefuseBelow refuses the settings whose keys equal or extend the given key.
func (r *Reader) RefuseBelow(key, why string) {
	for given := range r.settings {
		if strings.HasPrefix(given+".", key+".") {
			r.Refuse(given, why)
		}
	}
}

// Has reports whether a key is set, even to "".
func (r *Reader) Has(key string) bool {
	_, has := r.settings[key]
	return has
}

// Peek returns a value, and leaves it unread.
func (r *Reader) Peek(key string) string { return r.settings[key] }

// Text returns the value of the first of the keys that is set, or "".
func (r *Reader) Text(keys ...string) (value string) {
	for _, key := range keys {
		delete(r.unread, key)
		value = cmp.Or(value, r.settings[key])
	}
	return value
}

// Optional is like Text, for settings in which "none" stands for no value.
func (r *Reader) Optional(keys ...string) string {
	if value := r.Text(keys...); value != "none" {
		return value
	}
	return ""
}

// Below returns the different words that follow a prefix in the keys. Numbers come in numeric order.
func (r *Reader) Below(prefix string) (words []string) {
	for key := range r.settings {
		if rest, is := strings.CutPrefix(key, prefix); is {
			word, _, _ := strings.Cut(rest, ".")
			words = append(words, word)
		}
	}
	base.Sort(words, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	return slices.Compact(words)
}

// List returns the values of KEY.1, KEY.2 and so on.
func (r *Reader) List(key string) (values []string) {
	for _, word := range r.Below(key + ".") {
		if r.Has(key + "." + word) {
			values = append(values, r.Text(key+"."+word))
		}
	}
	return values
}

// Table returns the settings that begin with a prefix, by the rest of their keys.
func (r *Reader) Table(prefix string) map[string]string {
	table := map[string]string{}
	for key := range r.settings {
		if rest, is := strings.CutPrefix(key, prefix); is {
			table[strings.ReplaceAll(rest, `\.`, ".")] = r.Text(key)
		}
	}
	return table
}

// Checked returns a value that must pass a check, or the default if the key is not set. The check may be nil.
func (r *Reader) Checked(key, standard string, check func(string) error) string {
	if !r.Has(key) {
		return standard
	}
	value := r.Text(key)
	if check == nil {
		return value
	}
	if err := check(value); err != nil {
		r.Refuse(key, err.Error())
	}
	return value
}

// OneOf returns a value that must be among the choices, or the default.
func (r *Reader) OneOf(key, standard string, choices ...string) string {
	return r.Checked(key, standard, func(value string) error {
		switch {
		case slices.Contains(choices, value):
			return nil
		case len(choices) > 2:
			return errors.New("want one of " + strings.Join(choices, ", "))
		}
		return errors.New("want " + strings.Join(choices, " or "))
	})
}

// Yes returns a value that must be true or false, or the default.
func (r *Reader) Yes(key string, standard bool) bool {
	return r.OneOf(key, strconv.FormatBool(standard), "true", "false") == "true"
}

// Number returns a value that must be within the bounds, or the default.
func (r *Reader) Number(key string, standard, least, most int64) int64 {
	if !r.Has(key) {
		return standard
	}
	n, err := strconv.ParseInt(r.Text(key), 10, 64)
	if err != nil || n < least || n > most {
		r.Refuse(key, fmt.Sprintf("want a number from %d to %d", least, most))
	}
	return n
}
