package rabbitmqctl

import (
	"cmp"
	"context"
	"net"
	"strings"
)

// hostCommands describe the machine on which the tool runs.
var hostCommands = []command{
	{"resolve_hostname", "<hostname> [--address-family|-a <ipv4 | ipv6>]", "resolves a name on this machine", 1, 1, 0, unconnected, resolveHostname},
	{"tls_versions", "", "lists the versions of TLS that a broker can accept", 0, 0, 0, unconnected, tlsVersions},
}

func resolveHostname(ctx context.Context, x *ctl, args []string) error {
	family := cmp.Or(x.options["address-family"], "IPv4")
	network := map[string]string{"ipv4": "ip4", "inet": "ip4", "ipv6": "ip6", "inet6": "ip6"}[strings.ToLower(family)]
	if network == "" {
		return badArgument("unsupported IP address family %s. Valid values are: ipv4, ipv6", family)
	}
	x.say("Resolving hostname %s to %s addresses...", args[0], family)
	found, err := net.DefaultResolver.LookupIP(ctx, network, args[0])
	if err != nil {
		return fail(exitBadData, "Hostname does not resolve (%v)", err)
	}
	var addresses []string
	for _, ip := range found {
		addresses = append(addresses, ip.String())
	}
	return x.answer(strings.Join(addresses, "\n"), object{"result": "ok", "node": x.broker, "hostname": args[0], "address_family": family, "addresses": addresses})
}

func tlsVersions(_ context.Context, x *ctl, _ []string) error {
	x.say("Listing all TLS versions supported by the runtime...")
	versions := []string{"tlsv1.3", "tlsv1.2"}
	return x.answer(strings.Join(versions, "\n"), object{"versions": versions})
}
