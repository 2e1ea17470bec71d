package rabbitconf

import (
	"cmp"
	"net"
	"strings"
)

// These keys describe discovery.
const (
	discoveryBackend = "cluster_formation.peer_discovery_backend"
	discoverySize    = "cluster_formation.target_cluster_size_hint"
	discoverySuffix  = "cluster_formation.k8s.hostname_suffix"
	discoveryDomain  = "cluster_formation.dns.hostname"
)

// discovers reports whether the installation finds its nodes through Kubernetes or DNS, and lists none.
func (t *translator) discovers() bool {
	backend := strings.TrimPrefix(t.values[discoveryBackend], "rabbit_peer_discovery_")
	isKnown := backend == "k8s" || backend == "kubernetes" || backend == "dns"
	return isKnown && t.installation != nil && !t.hasList()
}

// discoveryDetail notes a setting that only addDiscovery uses.
func discoveryDetail(t *translator, s Setting) {
	if !t.discovers() {
		t.leave(s, "it applies only to discovery by Kubernetes or DNS")
	}
}

// clusterSize translates the number of nodes that discovery expects.
func clusterSize(t *translator, s Setting) {
	if t.discovers() || t.given["discover"] != "" {
		t.set("cluster-size", s.Value, s, "")
	} else {
		discoveryDetail(t, s)
	}
}

// addDiscovery lets the broker compute its peers from the name of its node.
func (t *translator) addDiscovery(name string) {
	if t.values[discoverySize] == "" && t.given["cluster-size"] == "" {
		t.refuse(t.discovery, "discovery needs the number of brokers: set "+discoverySize+", or MIRRORMQ_CLUSTER_SIZE")
	}
	host := hostOf(name)
	domain := strings.TrimPrefix(cmp.Or(t.values[discoverySuffix], t.values[discoveryDomain]), ".")
	if domain != "" && host == shortHost(host) {
		host += "." + domain
	}
	port := cmp.Or(t.values[distributionPort], "25672")
	t.set("discover", net.JoinHostPort(host, port), t.discovery, "")
	t.listenForNodes(port)
	t.addSecret(t.discovery)
}
