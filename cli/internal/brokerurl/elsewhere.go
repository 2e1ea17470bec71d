package brokerurl

import (
	"context"
	"net"
	"os"
	"slices"
)

// LeadsElsewhere reports whether a variable, such as MIRRORMQ_URL, names brokers outside the cluster whose HTTP API
// is at localAPI. It is for RabbitMQ's tools, which take no address from the variable, and must not act on the
// local broker in place of the named one. It sends no login.
//
// If none of the named brokers answers, only an address on this machine counts as the local broker's. That broker
// may be starting, or an operator may have closed its ports.
func LeadsElsewhere(ctx context.Context, variable, localAPI string) bool {
	value := os.Getenv(variable)
	if value == "" {
		return false
	}
	parse := parseList
	if variable == APIVariable {
		parse = ParseAPIs
	}
	named, err := parse(variable, value)
	if err != nil {
		return true
	}
	want, answered := named.clusterID(ctx)
	if !answered {
		return !slices.ContainsFunc(named.Addresses, Address.isLoopback)
	}
	local, err := ParseAPIs(APIVariable, localAPI)
	if err != nil {
		return true
	}
	own, _ := local.clusterID(ctx)
	if own == "" && want == "" { // RabbitMQ tells no id.
		return !slices.ContainsFunc(named.Addresses, Address.isDefault)
	}
	return own != want
}

func (a Address) isLoopback() bool { return a.host == "localhost" || net.ParseIP(a.host).IsLoopback() }

// clusterID returns the id of the first broker that answers, or "". If a broker does not answer at its
// address, clusterID tries the conventional port of its HTTP API.
func (l *List) clusterID(ctx context.Context) (id string, answered bool) {
	for _, named := range l.Addresses {
		if named.Protocol == "" {
			var err error
			if named, err = within(ctx, named.identify); err != nil {
				continue
			}
		}
		for _, a := range append([]Address{named}, named.byConvention(HTTP)...) {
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
