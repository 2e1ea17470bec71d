package brokerurl

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/places"
)

// In release 0.2.0, HTTP commands ignored an AMQP URL in MIRRORMQ_URL, and AMQP commands ignored
// MIRRORMQ_API. Both used the default address instead. They still do so if that address belongs to the
// cluster that the variable names, so that old scripts keep their login and their vhost. Otherwise they
// use the variable: a command never acts on another cluster than the one that was named.

// hasAMQPScheme reports whether release 0.2.0 could use a value of MIRRORMQ_URL.
func hasAMQPScheme(urls string) bool {
	scheme, _, has := strings.Cut(strings.ToLower(strings.TrimSpace(urls)), "://")
	return has && (scheme == "amqp" || scheme == "amqps")
}

// localUnless returns the default address of a protocol. If the variable has a value, Settle may
// replace the default with that value.
func localUnless(want Protocol, variable, value string) (l *List, err error) {
	parse := ParseAPIs
	l, _ = ParseList("--url", places.Local.AMQP) // The defaults are valid.
	if want == HTTP {
		l, _ = ParseAPIs("--url", places.Local.API)
		parse = ParseList
	}
	if value != "" {
		l.named, err = parse(variable, value)
	}
	return l, err
}

// Settle returns l, unless l is the default address and a variable names another cluster. Then it
// returns the variable's list. It sends no login.
func (l *List) Settle(ctx context.Context) *List {
	if l.named == nil {
		return l
	}
	local := l.Addresses[0]
	want, _ := l.named.clusterID(ctx, local.Protocol)
	if want == "" { // The named brokers are down, or they are RabbitMQ or release 0.2.0.
		if slices.ContainsFunc(l.named.Addresses, Address.isDefault) {
			return l
		}
		l.named.mayBeLocal = true
		return l.named
	}
	g, err := within(ctx, local.greet)
	if err == nil && g.Cluster == want {
		return l
	}
	l.named.mayBeLocal = err != nil
	return l.named
}

// clusterID returns the id of the first broker that answers, or "". If a broker does not answer at its
// address, clusterID tries the conventional port of the other protocol.
func (l *List) clusterID(ctx context.Context, other Protocol) (id string, answered bool) {
	for _, named := range l.Addresses {
		if named.Protocol == "" {
			var err error
			if named, err = within(ctx, named.identify); err != nil {
				continue
			}
		}
		for _, a := range append([]Address{named}, named.byConvention(other)...) {
			if g, err := within(ctx, a.greet); err == nil {
				return g.Cluster, true
			}
		}
	}
	return "", false
}

// isDefault reports whether the address is on this machine, and has one of RabbitMQ's default ports.
func (a Address) isDefault() bool {
	return slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, a.host) && slices.Contains([]int{5671, 5672, 15671, 15672}, a.port)
}

// note says which part of MIRRORMQ_URL a command ignores. It returns "" if nothing would surprise the user.
func (l *List) note(takesVhost bool) string {
	if l.named == nil || l.named.Source != URLVariable {
		return ""
	}
	switch a := l.named.Addresses[0]; {
	case a.User() != "guest":
		return "this command logs in as guest, and not as the user of " + URLVariable
	case takesVhost && a.Vhost != "" && a.Vhost != "/":
		return fmt.Sprintf("this command ignores the vhost %q of %s", a.Vhost, URLVariable)
	}
	return ""
}
