package brokerurl

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// graceTime is how long a search waits for the other brokers of a list once it has found one.
const graceTime = 500 * time.Millisecond

// List holds the brokers that the user has named. It remembers the listeners that it has found. It is
// safe for concurrent use.
type List struct {
	// Source names the flag or the variable that holds the list, for messages.
	Source    string
	Addresses []Address
	// IsLoginRefused is set once the broker has refused the login of LoginVariable. A command that polls
	// then doesn't repeat that login, which would fill the broker's log.
	IsLoginRefused atomic.Bool

	found sync.Map // by listenerKey
}

type listenerKey struct {
	index int
	want  Protocol
}

// split returns the parts of a list. It allows a comma at the end, which a script's loop may leave.
func split(text string) []string { return strings.Split(strings.TrimRight(text, ", "), ",") }

// parseList reads a comma-separated list of addresses. See Parse.
func parseList(source, text string) (*List, error) {
	l := &List{Source: source}
	for _, part := range split(text) {
		a, err := Parse(part)
		if err == nil && a.TLS {
			_, err = TLSConfig(a.query)
		}
		if err != nil {
			return nil, exit.Errorf(exit.Usage, "write HOST[:PORT], or a URL such as amqp://user:password@HOST:5672/VHOST", "%s: %w", source, err)
		}
		l.Addresses = append(l.Addresses, a)
	}
	return l, nil
}

// ParseAPIs is like parseList, but passes HTTP URLs on unchanged. So their path is a prefix of the
// API's paths. The list names no vhost.
func ParseAPIs(source, text string) (*List, error) {
	l, err := parseList(source, text)
	if err != nil {
		return nil, err
	}
	for i, part := range split(text) {
		if a := &l.Addresses[i]; a.Protocol == HTTP {
			a.whole, a.prefix = strings.TrimSpace(part), strings.TrimSuffix("/"+a.Vhost, "/")
		}
		l.Addresses[i].Vhost = ""
	}
	return l, nil
}

// Find returns the URLs of the brokers for a protocol, in the list's order. It leaves out the brokers
// whose listener it can't find, and fails if none remains.
func (l *List) Find(ctx context.Context, want Protocol) ([]string, error) {
	search, cancel := context.WithCancel(ctx)
	defer cancel()
	grace := time.AfterFunc(time.Hour, cancel)
	defer grace.Stop()
	hurry := sync.OnceFunc(func() { grace.Reset(graceTime) })
	errs := make([]error, len(l.Addresses))
	var searching sync.WaitGroup
	for i, a := range l.Addresses {
		key := listenerKey{i, want}
		if _, known := l.found.Load(key); known {
			hurry()
			continue
		}
		searching.Go(func() {
			if a, errs[i] = find(search, a, want); errs[i] == nil {
				l.found.Store(key, a.URL())
				hurry()
			}
		})
	}
	searching.Wait()
	var urls []string
	for i := range l.Addresses {
		if found, known := l.found.Load(listenerKey{i, want}); known {
			urls = append(urls, found.(string))
		}
	}
	switch {
	case len(urls) > 0:
		return urls, nil
	case errors.Is(ctx.Err(), context.Canceled):
		return nil, context.Canceled
	}
	failure := &exit.Error{Code: exit.Connect, Err: errors.Join(errs...), Hint: findHint(errs)}
	var first *notFoundError
	if errors.As(errs[0], &first) && first.Silent && want == HTTP { // A request to that API would time out too.
		failure.Code = exit.Timeout
	}
	return nil, failure
}

// findHint says what to do about searches that have failed.
func findHint(errs []error) string {
	var telling *notFoundError
	for _, err := range errs {
		if telling == nil || !telling.Reached {
			errors.As(err, &telling)
		}
	}
	flag, name := "--api", "the HTTP API"
	if telling.Want == AMQP {
		flag, name = "--url", "the AMQP port"
	}
	if telling.Plain != nil {
		return fmt.Sprintf("start the broker with --%s, or send the password without TLS: %s %s://USER:PASSWORD@%s",
			telling.Want.Scheme(true), flag, telling.Want, telling.Plain.HostPort())
	}
	hint := fmt.Sprintf("name %s yourself: %s %s://HOST:PORT", name, flag, telling.Want.Scheme(telling.From.TLS))
	if !telling.Reached {
		return "is the broker running? start one with: mirrormq serve; or " + hint
	}
	return hint
}

// httpTime is how long an AMQP handshake may last before OnHTTP looks at the listeners.
const httpTime = time.Second

// OnHTTP calls giveUp if all the AMQP URLs turn out to be HTTP listeners. Such a listener lets an AMQP
// client wait until its timeout. The caller must call stop when the handshake has ended.
func OnHTTP(ctx context.Context, urls []string, giveUp func()) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var looking sync.WaitGroup
	looking.Go(func() {
		select {
		case <-time.After(httpTime):
		case <-ctx.Done():
			return
		}
		for _, text := range urls {
			a, err := Parse(text)
			if err != nil {
				return
			}
			if g, _ := a.sniff(ctx); g.protocol != HTTP {
				return
			}
		}
		giveUp()
	})
	return func() {
		cancel()
		looking.Wait()
	}
}
