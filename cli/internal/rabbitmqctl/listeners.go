package rabbitmqctl

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

var listenerCommands = []command{
	{"listeners", "", "lists the ports of the broker", 0, 0, 0, connected, listListeners},
	{"check_port_connectivity", "[--address <address>]", "connects to each port of the broker", 0, 0, 0, connected, checkPorts},
	{"check_port_listener", "<port>", "checks that the broker listens on a port", 1, 1, 0, connected, checkPortListener},
	{"check_protocol_listener", "<protocol>", "checks that the broker serves a protocol", 1, 1, 0, connected, checkProtocolListener},
}

// listener is a listener as RabbitMQ lists it.
type listener struct {
	Interface string `json:"interface"`
	Node      string `json:"node"`
	Port      int    `json:"port"`
	Protocol  string `json:"protocol"`
	Purpose   string `json:"purpose"`
}

func listenersOf(o *apitypes.Overview) []listener {
	listeners := []listener{}
	if o.Listeners == nil {
		return listeners
	}
	for _, l := range *o.Listeners {
		at := l.Address
		if strings.Contains(at, ":") {
			at = "[" + at + "]"
		}
		listeners = append(listeners, listener{at, l.Node, l.Port, l.Protocol, protocolconf.FindListener(l.Protocol).Purpose})
	}
	return listeners
}

func (l listener) String() string {
	return fmt.Sprintf("Interface: %s, port: %d, protocol: %s, purpose: %s", l.Interface, l.Port, l.Protocol, l.Purpose)
}

// listeners returns the listeners of the connected broker.
func (x *ctl) listeners(ctx context.Context) ([]listener, error) {
	var o apitypes.Overview
	err := x.api.Get(ctx, "overview?own=true", &o)
	return listenersOf(&o), err
}

func listListeners(ctx context.Context, x *ctl, _ []string) error {
	x.say("Asking node %s to report its protocol listeners ...", x.broker)
	listeners, err := x.listeners(ctx)
	if err != nil {
		return err
	}
	var lines []string
	for _, l := range listeners {
		lines = append(lines, l.String())
	}
	return x.answer(strings.Join(lines, "\n"), object{"result": "ok", "node": x.broker, "listeners": listeners})
}

func checkPortListener(ctx context.Context, x *ctl, args []string) error {
	port, err := parsePositive(args[0])
	if err != nil {
		return err
	}
	x.say("Asking node %s if there's an active listener on port %d ...", x.broker, port)
	listeners, err := x.listeners(ctx)
	if err != nil {
		return err
	}
	var ports []int
	for _, l := range listeners {
		ports = append(ports, l.Port)
	}
	slices.Sort(ports)
	if !slices.Contains(ports, port) {
		text := fmt.Sprintf("No listener for port %d is active on node %s. Found listeners that use the following ports: %s",
			port, x.broker, strings.ReplaceAll(strings.Trim(fmt.Sprint(ports), "[]"), " ", ", "))
		return x.checkFailed(text, object{"missing": args[0], "ports": ports, "listeners": listeners})
	}
	return x.answer(fmt.Sprintf("A listener for port %d is running on node %s.", port, x.broker), object{"result": "ok", "node": x.broker, "port": args[0]})
}

func checkProtocolListener(ctx context.Context, x *ctl, args []string) error {
	x.say("Asking node %s if there's an active listener for protocol %s ...", x.broker, args[0])
	listeners, err := x.listeners(ctx)
	if err != nil {
		return err
	}
	wanted := protocolconf.FindListener(args[0]).Name
	var protocols []string
	for _, l := range listeners {
		protocols = append(protocols, l.Protocol)
	}
	slices.Sort(protocols)
	if !slices.Contains(protocols, wanted) {
		text := fmt.Sprintf("No listener for protocol %s is active on node %s. Found listeners for the following protocols: %s", wanted, x.broker, strings.Join(protocols, ", "))
		return x.checkFailed("Error:\n"+text, object{"missing": wanted, "protocols": protocols, "listeners": listeners})
	}
	return x.answer(fmt.Sprintf("A listener for protocol %s is running on node %s.", wanted, x.broker), object{"result": "ok", "node": x.broker, "protocol": wanted})
}

// hostFrom returns the host at which this machine reaches the listener, given the address at which it
// reaches the broker's API. It returns "" for a listener on another machine's loopback interface.
func (l listener) hostFrom(api string) string {
	broker := (&url.URL{Host: api}).Hostname()
	switch ip := net.ParseIP(strings.Trim(l.Interface, "[]")); {
	case ip == nil, ip.IsUnspecified():
		return broker
	case ip.IsLoopback() && broker != "localhost" && !net.ParseIP(broker).IsLoopback():
		return ""
	}
	return l.Interface
}

func checkPorts(ctx context.Context, x *ctl, _ []string) error {
	x.say("Testing TCP connections to all active listeners on node %s ...", x.broker)
	listeners, err := x.listeners(ctx)
	if err != nil {
		return err
	}
	if x.isStopped(ctx) { // A stopped broker does not list its closed ports, so the check would wrongly pass.
		return errStopped
	}
	var reached, missed []string
	for _, l := range listeners {
		host := cmp.Or(x.options["address"], l.hostFrom(x.api.Host()))
		if host == "" {
			x.say("Skipping port %d, which listens only on the node's loopback interface", l.Port)
			continue
		}
		port := strconv.Itoa(l.Port)
		conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", net.JoinHostPort(strings.Trim(host, "[]"), port))
		if err != nil {
			missed = append(missed, port)
			continue
		}
		_ = conn.Close() // Nothing was sent.
		reached = append(reached, port)
	}
	if missed != nil {
		return fail(exitUnavailable, "Connection attempts to some ports of node %s failed: %s", x.broker, strings.Join(missed, ", "))
	}
	text := fmt.Sprintf("Successfully connected to ports %s on node %s.", strings.Join(reached, ", "), x.broker)
	return x.answer(text, object{"result": "ok", "node": x.broker, "listeners": listeners})
}
