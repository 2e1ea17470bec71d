package loginconf

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// reader converts settings, and remembers which of them it has not read.
type reader struct {
	settings map[string]string
	unread   map[string]string
	problems []Problem
	notes    []Problem
}

func newReader(settings map[string]string) *reader {
	return &reader{settings: settings, unread: maps.Clone(settings)}
}

func (r *reader) refuse(key, why string) {
	delete(r.unread, key)
	r.problems = slices.DeleteFunc(r.problems, func(p Problem) bool { return p.Key == key })
	r.problems = append(r.problems, Problem{Key: key, Why: why})
}

// note records that a setting applies, but not exactly as in RabbitMQ.
func (r *reader) note(key, how string) {
	r.notes = append(r.notes, Problem{Key: key, Why: how, Harmless: true})
}

// refuseBelow refuses the settings whose keys equal or extend the given key.
func (r *reader) refuseBelow(key, why string) {
	for given := range r.settings {
		if strings.HasPrefix(given+".", key+".") {
			r.refuse(given, why)
		}
	}
}

func (r *reader) has(key string) bool {
	_, has := r.settings[key]
	return has
}

// text returns the value of the first of the keys that is set, or "".
func (r *reader) text(keys ...string) (value string) {
	for _, key := range keys {
		delete(r.unread, key)
		value = cmp.Or(value, r.settings[key])
	}
	return value
}

// optional is like text, for settings in which "none" stands for no value.
func (r *reader) optional(keys ...string) string {
	if value := r.text(keys...); value != "none" {
		return value
	}
	return ""
}

// below returns the different words that follow a prefix in the keys. Numbers come in numeric order.
func (r *reader) below(prefix string) (words []string) {
	for key := range r.settings {
		if rest, is := strings.CutPrefix(key, prefix); is {
			word, _, _ := strings.Cut(rest, ".")
			words = append(words, word)
		}
	}
	base.Sort(words, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	return slices.Compact(words)
}

// list returns the values of KEY.1, KEY.2 and so on.
func (r *reader) list(key string) (values []string) {
	for _, word := range r.below(key + ".") {
		if r.has(key + "." + word) {
			values = append(values, r.text(key+"."+word))
		}
	}
	return values
}

// table returns the settings that begin with a prefix, by the rest of their keys.
func (r *reader) table(prefix string) map[string]string {
	table := map[string]string{}
	for key := range r.settings {
		if rest, is := strings.CutPrefix(key, prefix); is {
			table[strings.ReplaceAll(rest, `\.`, ".")] = r.text(key)
		}
	}
	return table
}

// oneOf returns a value that must be among the choices. The first choice is the default.
func (r *reader) oneOf(key string, choices ...string) string {
	value := cmp.Or(r.text(key), choices[0])
	if !slices.Contains(choices, value) {
		r.refuse(key, "want one of "+strings.Join(choices, ", "))
	}
	return value
}

func (r *reader) yes(key string, standard bool) bool {
	return r.oneOf(key, strconv.FormatBool(standard), strconv.FormatBool(!standard)) == "true"
}

func (r *reader) number(key string, standard, most int) int {
	if !r.has(key) {
		return standard
	}
	n, err := strconv.Atoi(r.text(key))
	if err != nil || n < 0 || n > most {
		r.refuse(key, fmt.Sprintf("want a number from 0 to %d", most))
	}
	return n
}

// milliseconds returns a time. "infinity" gives the default.
func (r *reader) milliseconds(key string, standard time.Duration) time.Duration {
	if r.text(key) == "infinity" {
		return standard
	}
	return time.Duration(r.number(key, int(standard.Milliseconds()), 1<<31-1)) * time.Millisecond
}

// timeout returns the time for a request. Without any bound, a server that hangs would keep its share
// of the broker's requests for good, and the next server would never be asked.
func (r *reader) timeout(key string, standard time.Duration) time.Duration {
	if r.text(key) == "infinity" {
		r.note(key, "a request ends after a minute: for more, give a number of milliseconds")
		return time.Minute
	}
	return cmp.Or(r.milliseconds(key, 0), standard)
}

// url returns the URL in the first of the keys that is set, or "".
func (r *reader) url(check func(string) error, keys ...string) string {
	for _, key := range keys {
		if value := r.settings[key]; value != "" {
			if err := check(value); err != nil {
				r.refuse(key, err.Error())
			}
		}
	}
	return r.text(keys...)
}

func checkURL(text string) error {
	if u, err := url.Parse(text); err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return errors.New("want a URL that begins with http:// or https://")
	}
	return nil
}

// CheckProviderURL returns an error unless a URL of an identity provider has TLS, or is on loopback.
// Anybody who could change the provider's answers could log in.
func CheckProviderURL(text string) error {
	if checkURL(text) == nil {
		u, _ := url.Parse(text)
		if ip, _ := netip.ParseAddr(u.Hostname()); u.Scheme == "https" || u.Hostname() == "localhost" || ip.IsLoopback() {
			return nil
		}
	}
	return errors.New("want a URL that begins with https://, or with http:// for this machine")
}
