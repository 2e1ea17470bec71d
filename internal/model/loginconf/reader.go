package loginconf

import (
	"cmp"
	"errors"
	"net/netip"
	"net/url"
	"time"

	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// reader has the kinds of values that only logins use.
type reader struct{ *setting.Reader }

// oneOf returns a value that must be among the choices. The first choice is the default, also for an empty value.
func (r *reader) oneOf(key string, choices ...string) string {
	if r.Text(key) == "" {
		return choices[0]
	}
	return r.OneOf(key, "", choices...)
}

// yes is like Yes, but takes an empty value for the default.
func (r *reader) yes(key string, standard bool) bool {
	if r.Text(key) == "" {
		return standard
	}
	return r.Yes(key, standard)
}

func (r *reader) number(key string, standard, most int) int {
	return int(r.Number(key, int64(standard), 0, int64(most)))
}

// milliseconds returns a time. "infinity" gives the default.
func (r *reader) milliseconds(key string, standard time.Duration) time.Duration {
	if r.Text(key) == "infinity" {
		return standard
	}
	return time.Duration(r.number(key, int(standard.Milliseconds()), 1<<31-1)) * time.Millisecond
}

// timeout returns the time for a request. Without any bound, a server that hangs would keep its share
// of the broker's requests for good, and the next server would never be asked.
func (r *reader) timeout(key string, standard time.Duration) time.Duration {
	if r.Text(key) == "infinity" {
		r.Note(key, setting.Differs, "a request ends after a minute: for more, give a number of milliseconds")
		return time.Minute
	}
	return cmp.Or(r.milliseconds(key, 0), standard)
}

// url returns the URL in the first of the keys that is set, or "".
func (r *reader) url(check func(string) error, keys ...string) string {
	for _, key := range keys {
		if value := r.Peek(key); value != "" {
			if err := check(value); err != nil {
				r.Refuse(key, err.Error())
			}
		}
	}
	return r.Text(keys...)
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
