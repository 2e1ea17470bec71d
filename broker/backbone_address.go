package broker

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// peers returns the backbone addresses of all brokers by name, including this broker's current
// address. It returns none if the broker is alone or has not joined yet.
func (c Config) peers(logger *slog.Logger) (map[string]string, error) {
	peers, err := cluster.Peers(c.Data, c.Name, c.Cluster, len(c.Join) > 0, logger)
	if err != nil || len(c.Join) == 0 || c.NATS != "" {
		return peers, err
	}
	if len(peers) == 0 {
		return nil, refuseLoopback(c.Backbone, c.Join)
	}
	if cluster.IsFounder(c.Data, c.Name) && mayLeadTo(peers[c.Name], c.Backbone) {
		return peers, nil
	}
	peers[c.Name] = currentAddress(c.Backbone, peers[c.Name], slices.Concat(c.Join, slices.Sorted(maps.Values(peers))))
	return peers, nil
}

// mayLeadTo reports whether a founder's configured address may still reach its listener, through
// DNS or through NAT from another network. This doesn't apply to a broker that joined later, which
// registered its listener's own address.
func mayLeadTo(address, listens string) bool {
	host, port, _ := net.SplitHostPort(address)
	if !everywhere(hostOf(listens)) {
		ips, _ := net.LookupHost(host)
		return slices.ContainsFunc(ips, func(ip string) bool { return net.JoinHostPort(ip, port) == listens })
	}
	ip := net.ParseIP(host) // nil for a host name, which is in no network
	return !isLoopback(address) && !hasNetwork(func(n *net.IPNet) bool { return n.Contains(ip) })
}

// currentAddress returns the address at which other brokers reach a restarted member. A member that
// listens on a wildcard address keeps its former host, unless it is unreachable there.
func currentAddress(listens, former string, others []string) string {
	host, port, _ := net.SplitHostPort(listens) // It was validated.
	if !everywhere(host) {
		return listens
	}
	remote := slices.IndexFunc(others, func(address string) bool { return address != former && isRemote(address) })
	if isRemote(former) || isLoopback(former) && remote >= 0 {
		if address, err := backboneTowards(listens, others[max(remote, 0)]); err == nil {
			return address
		}
	}
	return net.JoinHostPort(hostOf(former), port)
}

// backboneTowards returns the address at which the remote broker "to" reaches a local listener. For
// a wildcard listener it picks the local address that routes to that broker.
func backboneTowards(listens, to string) (string, error) {
	host, port, err := net.SplitHostPort(listens)
	if err != nil || !everywhere(host) {
		return listens, err
	}
	conn, err := net.Dial("udp", to) // It sends nothing.
	if err != nil {
		return "", err
	}
	defer conn.Close()
	return net.JoinHostPort(hostOf(conn.LocalAddr().String()), port), nil
}

// announceAddress writes this broker's backbone address into the topology. If that fails, it
// retries in the background.
func (b *Broker) announceAddress(ctx context.Context) {
	address := b.config.Cluster[b.config.Name]
	if everywhere(hostOf(address)) {
		return // The broker is alone, or only the others' flags say where it is.
	}
	announced := func(ctx context.Context) bool {
		ctx, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		return b.metadata.FormatLevel() >= 2 && b.metadata.ChangeMembers(ctx, func(m *topology.Members) (*topology.Members, error) {
			return cluster.WithAddress(m, b.layout.ID(), address)
		}) == nil
	}
	if announced(ctx) {
		return
	}
	b.spawn(func() {
		for base.Sleep(b.context, time.Second) == nil {
			if announced(b.context) {
				return
			}
		}
	})
}

// refuseLoopback returns an error if a broker on a loopback address tries to join brokers on
// another machine, which could not reach it.
func refuseLoopback(listens string, join []string) error {
	if i := slices.IndexFunc(join, isRemote); i >= 0 && isLoopback(listens) {
		return fmt.Errorf("backbone %s is a loopback address, which the broker at %s can't reach: give --backbone an address of this machine in their network", listens, join[i])
	}
	return nil
}

// warnOfLoopback logs a warning if some brokers have loopback addresses and others don't. It
// resolves names, because a machine's own name often resolves to loopback. The mix is not an error,
// since there may be a tunnel.
func (b *Broker) warnOfLoopback() {
	if b.config.NATS != "" {
		return
	}
	var loopback, others []string
	for _, name := range b.layout.Names() {
		address := b.cluster.Address(name)
		if name == b.config.Name && !everywhere(hostOf(b.config.Backbone)) {
			address = b.config.Backbone
		}
		switch ips, _ := net.DefaultResolver.LookupIP(b.context, "ip", hostOf(address)); {
		case len(ips) == 0: // The backbone warns about names that don't resolve.
		case ips[0].IsLoopback():
			loopback = append(loopback, name+"="+address)
		default:
			others = append(others, name+"="+address)
		}
	}
	if len(loopback) > 0 && len(others) > 0 {
		b.logger.Warn("brokers on other machines can't reach a loopback address: change it in --backbone or --cluster", "loopback", loopback, "others", others)
	}
}

// hostOf returns the host of HOST:PORT, "" for anything else.
func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

func isLoopback(address string) bool { return backbone.IsLoopback(hostOf(address)) }

// isRemote reports whether HOST:PORT has an IP address that isn't one of this machine's. It is false for a name.
func isRemote(address string) bool {
	ip := net.ParseIP(hostOf(address))
	if ip == nil || ip.IsLoopback() || ip.IsUnspecified() {
		return false
	}
	return !hasNetwork(func(n *net.IPNet) bool { return n.IP.Equal(ip) })
}

// hasNetwork reports whether one of this machine's networks matches. It is true if the system doesn't list them.
func hasNetwork(matches func(*net.IPNet) bool) bool {
	own, err := net.InterfaceAddrs()
	return err != nil || slices.ContainsFunc(own, func(a net.Addr) bool {
		network, is := a.(*net.IPNet)
		return is && matches(network)
	})
}
