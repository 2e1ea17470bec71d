package rabbitconf

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
)

// These keys describe the links between nodes. The last two exist only as variables or arguments.
const (
	distributionHost     = "distribution.listener.interface"
	distributionPort     = "distribution.listener.port_range.min"
	distributionProtocol = "-proto_dist"
	cookie               = "-setcookie"
)

// maxName is the length at which a name is cut that comes from the host's name. A higher limit would rename
// existing brokers.
const maxName = 64

// peerDiscovery refuses a backend other than a list, Kubernetes or DNS. With such a backend,
// each broker would start alone and look healthy, while clients behind one address see different queues. If only
// a file is translated, not an installation, no broker starts, so the setting just gets a warning.
func peerDiscovery(t *translator, s Setting) {
	const why = "brokers discover one another only by Kubernetes or DNS, with --rabbitmq-config, so each would run alone: " +
		"list them in cluster_formation.classic_config.nodes, MIRRORMQ_CLUSTER or MIRRORMQ_JOIN; for a single broker, remove this setting"
	switch {
	case strings.HasSuffix(s.Value, "classic_config"):
	case t.discovers():
		t.discovery = s
	case t.clustered():
		t.leave(s, "the brokers are listed, so they need no discovery")
	case t.installation == nil:
		t.warn(s, why)
	default:
		t.refuse(s, why)
	}
}

// clustered reports whether the broker has peers.
func (t *translator) clustered() bool { return t.hasList() || t.discovers() }

// hasList reports whether a flag or the list of nodes names the broker's peers.
func (t *translator) hasList() bool {
	return t.firstGiven("cluster", "join", "discover") != "" || len(t.listedNodes()) > 1
}

func (t *translator) listedNodes() (nodes []string) {
	for key, value := range t.values {
		if strings.HasPrefix(key, "cluster_formation.classic_config.nodes.") {
			nodes = append(nodes, value)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

func losesClusterTLS(t *translator, s Setting) bool {
	return strings.Contains(s.Value, "tls") && t.given["cluster-tls-cert"] == "" && (t.installation == nil || t.clustered())
}

func hostOf(node string) string { return node[strings.IndexByte(node, '@')+1:] }

func shortHost(host string) string {
	short, _, _ := strings.Cut(host, ".")
	return short
}

// addCluster translates the list of nodes. If only a file is translated, not an installation, the
// node's own name is unknown. Each broker is then named after its host, as --name does by default.
func (t *translator) addCluster() {
	if t.installation != nil {
		t.addNode()
		return
	}
	var brokers []string
	for _, s := range t.nodes {
		brokers = append(brokers, hostOf(s.Value)+"="+hostOf(s.Value)+":6222")
	}
	if len(brokers) > 0 {
		t.set("cluster", strings.Join(brokers, ","), t.nodes[0], "brokers are named after their hosts, unless --name is set; they need a cluster-secret-file, too")
	}
}

// addNode names the broker like RabbitMQ's node, and connects it to the other nodes.
func (t *translator) addNode() {
	nodes, from := t.listedNodes(), t.installation.variable("NODENAME")
	name := cmp.Or(t.given["name"], t.installation.nodeName(nodes, t.discovers()))
	if flag := t.firstGiven("cluster", "join", "discover"); flag != "" {
		if from.Value != "" {
			t.set("name", name, from, "")
		}
		if len(nodes) > 0 {
			t.leave(t.nodes[0], "--"+flag+" takes precedence")
		}
		t.addSecret(from)
		return
	}
	t.set("name", name, from, "the name of RabbitMQ's node")
	if t.discovers() {
		t.addDiscovery(name)
		return
	}
	if len(nodes) > 0 && !slices.Contains(nodes, name) {
		t.refuse(t.nodes[0], fmt.Sprintf("the list lacks this node, %s: list all nodes, and give each a fixed host name or RABBITMQ_NODENAME", name))
	} else if len(nodes) > 1 {
		t.addBackbone(nodes)
		t.addSecret(t.nodes[0])
	}
}

// addBackbone connects the brokers over the port that RabbitMQ's nodes use, which firewalls let pass.
func (t *translator) addBackbone(nodes []string) {
	port := cmp.Or(t.values[distributionPort], "25672")
	var brokers, hosts []string
	for _, node := range nodes {
		if slices.Contains(hosts, hostOf(node)) {
			t.refuse(t.nodes[0], "two nodes share the host "+hostOf(node)+": give each broker a port in --cluster")
		}
		hosts = append(hosts, hostOf(node))
		brokers = append(brokers, node+"="+net.JoinHostPort(hostOf(node), port))
	}
	t.set("cluster", strings.Join(brokers, ","), t.nodes[0], "")
	t.listenForNodes(port)
}

func (t *translator) listenForNodes(port string) {
	t.set("backbone", net.JoinHostPort(t.values[distributionHost], port), Setting{}, "the address for RabbitMQ's other nodes")
}

// addSecret makes the Erlang cookie the cluster's secret. An error names the setting that needs the secret.
func (t *translator) addSecret(needs Setting) {
	if t.firstGiven("cluster-secret", "cluster-secret-file") != "" {
		return
	}
	secret, err := t.installation.cookie()
	switch {
	case err != nil:
		t.errs = append(t.errs, err)
	case secret.Value != "":
		t.set("cluster-secret", secret.Value, secret, "better in a file: cluster-secret-file")
	case t.firstGiven("cluster", "join", "discover", "cluster-tls-cert") == "":
		t.refuse(needs, "a cluster needs a secret: give all nodes the same RABBITMQ_ERLANG_COOKIE, or the same file .erlang.cookie in the home directory")
	}
}

// refuse records that a setting can't work.
func (t *translator) refuse(s Setting, why string) {
	t.errs = append(t.errs, fmt.Errorf("%s: %s", s.Label(), why))
}

// nodeName returns the node's name. If the name has no host, nodeName adds this machine's host
// name, spelled as in the list of nodes.
func (in *installation) nodeName(nodes []string, discovers bool) string {
	name := cmp.Or(in.variable("NODENAME").Value, "rabbit")
	if strings.Contains(name, "@") {
		return name
	}
	for _, node := range nodes {
		if strings.HasPrefix(node, name+"@") && shortHost(hostOf(node)) == shortHost(in.host) {
			return node
		}
	}
	if long := in.variable("USE_LONGNAME").Value; long == "true" || long == "1" {
		name += "@" + in.host
	} else {
		name += "@" + shortHost(in.host)
	}
	if discovers {
		return name
	}
	return name[:min(len(name), maxName)]
}
