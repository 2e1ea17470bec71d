package client

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// endpoint is a broker to connect to.
type endpoint struct {
	url     string
	address string // host:port
	user    string
	vhost   string
}

// parseEndpoints reads a comma-separated list of AMQP URLs. A comma in a password is
// written %2C.
func parseEndpoints(urls string) ([]endpoint, error) {
	var list []endpoint
	for text := range strings.SplitSeq(urls, ",") {
		e, err := parseEndpoint(strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}
		list = append(list, e)
	}
	return list, nil
}

var errUnreadableURL = errors.New("the URL can't be parsed; in a password, write %2F for /, %40 for @, %23 for #, %3F for ? and %25 for %")

func parseEndpoint(text string) (endpoint, error) {
	if host, _, err := net.SplitHostPort(text); err == nil && host != "" && !strings.ContainsAny(text, "/@") {
		text = "amqp://" + text
	}
	uri, err := amqp091.ParseURI(text)
	if err != nil {
		// Errors from net/url quote the URL or the offending part, which may be the password.
		var inURL *url.Error
		if errors.As(err, &inURL) {
			err = errUnreadableURL
		}
		return endpoint{}, fmt.Errorf("client: a URL looks like amqp://user:password@host:5672/vhost: %w", err)
	}
	if uri.Port > math.MaxUint16 {
		return endpoint{}, fmt.Errorf("client: a URL looks like amqp://user:password@host:5672/vhost: port %d: the highest port is 65535", uri.Port)
	}
	return endpoint{text, net.JoinHostPort(uri.Host, strconv.Itoa(uri.Port)), uri.Username, uri.Vhost}, nil
}

// endpoints holds the brokers that a client knows, from the URLs passed to Dial and from the lists
// that brokers advertise.
type endpoints struct {
	given []endpoint

	mu struct {
		sync.Mutex
		learned []endpoint
		// frozen is the address of the broker that the cluster has last given up, and frozenAt the time.
		frozen   string
		frozenAt time.Time
	}
}

func newEndpoints(given []endpoint, inOrder bool) *endpoints {
	e := &endpoints{given: slices.Clone(given)}
	if !inOrder {
		rand.Shuffle(len(e.given), func(i, j int) { e.given[i], e.given[j] = e.given[j], e.given[i] })
	}
	return e
}

// avoidFor is how long a frozen broker comes last. An attempt to connect to it would take the whole DialTimeout.
const avoidFor = time.Minute

// avoid notes that a broker is frozen.
func (e *endpoints) avoid(address string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.frozen, e.mu.frozenAt = address, time.Now()
}

// witnesses returns the brokers to ask about a silent one. A question is a login, so it goes only to the user's own URLs.
// If the silent address is the only one, it may be a load balancer's.
func (e *endpoints) witnesses(silent string) []endpoint {
	others := slices.DeleteFunc(slices.Clone(e.given), func(p endpoint) bool { return p.address == silent })
	if len(others) == 0 {
		return e.given
	}
	return others
}

// round returns all brokers in the order in which to try them. The broker whose connection was just
// lost comes last, and only a frozen one after it.
func (e *endpoints) round(lost string) []endpoint {
	e.mu.Lock()
	defer e.mu.Unlock()
	list := withLast(slices.Concat(e.given, e.mu.learned), lost)
	if time.Since(e.mu.frozenAt) < avoidFor {
		list = withLast(list, e.mu.frozen)
	}
	return list
}

// withLast moves an address to the end of a list.
func withLast(list []endpoint, address string) []endpoint {
	if i := slices.IndexFunc(list, func(p endpoint) bool { return p.address == address }); i >= 0 {
		last := list[i]
		list = append(slices.Delete(list, i, i+1), last)
	}
	return list
}

// learn records the client URLs that the given broker advertises for its cluster. It keeps only URLs
// with that broker's scheme, so that a TLS client stays on TLS. It takes only the address from each
// advertised URL, and copies the rest from the given broker's URL. Each non-empty list replaces the
// previous one.
func (e *endpoints) learn(from endpoint, nodes []string) {
	way, err := url.Parse(from.url)
	if err != nil || len(nodes) == 0 {
		return
	}
	known := slices.Clone(e.given)
	for _, node := range nodes {
		at, err := url.Parse(node)
		if err != nil || at.Scheme != way.Scheme {
			continue
		}
		way.Host = at.Host
		p, err := parseEndpoint(way.String())
		if err == nil && !slices.ContainsFunc(known, func(k endpoint) bool { return k.address == p.address }) {
			known = append(known, p)
		}
	}
	learned := known[len(e.given):]
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.learned = learned
}
