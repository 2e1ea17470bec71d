package rabbitmqctl

import (
	"cmp"
	"errors"
	"io/fs"
	"net"
	"os"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
	"github.com/mirrormq/mirrormq/internal/host/places"
)

// chosenNode is the node on which the user wants a command to act.
type chosenNode struct {
	name   string // NAME or NAME@HOST; "" if the user has chosen none
	source string // the option, the variable or the line of a file that holds the name
}

// nodeOption is the source of a name on the command line.
const nodeOption = "--node"

// chooseNode returns the node that the value of --node names, or else RABBITMQ_NODENAME.
func chooseNode(option string) chosenNode {
	if option != "" {
		return chosenNode{option, nodeOption}
	}
	return chosenNode{os.Getenv(rabbitconf.NodeVariable), rabbitconf.NodeVariable}
}

// orInherited returns n, or the node that the variable NODENAME names if n has no name.
func (n chosenNode) orInherited() chosenNode {
	if n.name != "" {
		return n
	}
	return chosenNode{os.Getenv(rabbitconf.ShortNodeVariable), rabbitconf.ShortNodeVariable}
}

// chooseLocalNode is like chooseNode, but falls back to rabbitmq-env.conf, which describes this machine's node,
// and then to NODENAME.
func chooseLocalNode(option string) (chosenNode, error) {
	if node := chooseNode(option); node.name != "" {
		return node, nil
	}
	dir := os.Getenv("MIRRORMQ_RABBITMQ_CONFIG")
	found, err := rabbitconf.NodeName(cmp.Or(dir, places.Local.RabbitMQConfig))
	isFileNamed := dir != "" || os.Getenv("RABBITMQ_CONF_ENV_FILE") != ""
	if err != nil && (isFileNamed || !errors.Is(err, fs.ErrPermission)) { // RabbitMQ's package may hide its directory from this user.
		return chosenNode{}, fail(exitUnavailable, "unable to tell which node is meant: %v; name it with --node or %s", err, rabbitconf.NodeVariable)
	}
	return chosenNode{found.Value, found.Place()}.orInherited(), nil
}

// names reports whether the name singles out the broker among all brokers. A broker that is named after its
// host counts as rabbit@HOST. As in RabbitMQ, a name without a host means this machine.
func (n chosenNode) names(broker string) bool {
	name, host, _ := strings.Cut(n.name, "@")
	ownName, ownHost := splitBroker(broker)
	switch {
	case n.name == broker:
		return true
	case name == broker:
		return host == broker || isLoopback(host) || isThisMachine(host)
	case host == "":
		return name == ownName && hostName() == shortHost(ownHost)
	}
	return name == ownName && (host == ownHost || host == shortHost(ownHost) || (isThisMachine(host) && shortHost(host) == ownHost))
}

// allows reports whether a command may act on the broker. That is also so if the name has the broker's part before
// the "@", and no other host than the one that the tool has reached. isLocal says that the broker runs on this machine.
func (n chosenNode) allows(broker string, isLocal bool) bool {
	name, host, _ := strings.Cut(n.name, "@")
	ownName, _ := splitBroker(broker)
	switch {
	case n.name == "", n.names(broker):
		return true
	case name != ownName:
		return false
	}
	return host == "" || isLoopback(host) || (isThisMachine(host) && (isLocal || !strings.Contains(broker, "@")))
}

// splitBroker returns the two parts of the name that a broker would have as a node of RabbitMQ.
func splitBroker(broker string) (name, host string) {
	if name, host, hasBoth := strings.Cut(broker, "@"); hasBoth {
		return name, host
	}
	return "rabbit", broker
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// isThisMachine reports whether host is this machine's name, in its long or its short form.
func isThisMachine(host string) bool {
	own, err := os.Hostname()
	return err == nil && (host == own || host == shortHost(own))
}

// hostName returns the short form of this machine's name.
func hostName() string {
	name, _ := os.Hostname() // On an error the name is empty, so it matches no other host.
	return shortHost(name)
}

func shortHost(host string) string {
	short, _, _ := strings.Cut(host, ".")
	return short
}
