package rabbitmqctl

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func ping(ctx context.Context, x *ctl, _ []string) error {
	x.say("Will ping %s.", x.broker)
	if err := x.api.Probe(ctx, "/healthz"); err != nil { // Not /readyz: the broker may still be starting.
		return fail(exitUnavailable, "Failed to connect and authenticate to %s: %v", x.broker, err)
	}
	fmt.Fprintln(x.out, "Ping succeeded")
	return nil
}

func printVersion(ctx context.Context, x *ctl, _ []string) error {
	var version string
	if err := x.api.Get(ctx, "version", &version); err != nil {
		return err
	}
	fmt.Fprintln(x.out, version)
	return nil
}

// ready returns nil if the broker is ready to serve clients.
func (x *ctl) ready(ctx context.Context) error { return x.api.Probe(ctx, "/readyz") }

func checkRunning(ctx context.Context, x *ctl, _ []string) error {
	x.say("Checking if RabbitMQ is running on node %s ...", x.broker)
	if err := x.ready(ctx); err != nil {
		return fail(exitUnavailable, "RabbitMQ on node %s is not running or has not fully booted yet: %v", x.broker, err)
	}
	fmt.Fprintf(x.out, "RabbitMQ on node %s is fully booted and running\n", x.broker)
	return nil
}

func awaitStartup(ctx context.Context, x *ctl, _ []string) error {
	for {
		if err := x.ready(ctx); err == nil || base.Sleep(ctx, startPoll) != nil {
			return err
		}
		_ = x.connect(ctx, false) // The broker may have restarted with a new address and token.
	}
}

// nodes returns all brokers, with the connected broker first.
func (x *ctl) nodes(ctx context.Context) ([]httpapi.Node, error) {
	var nodes []httpapi.Node
	if err := x.api.Get(ctx, "nodes", &nodes); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(nodes, func(n httpapi.Node) bool { return n.Name == x.broker }); i > 0 {
		nodes = slices.Concat(nodes[i:i+1], nodes[:i], nodes[i+1:])
	}
	if len(nodes) == 0 {
		return nil, fmt.Errorf("%s knows no brokers", x.broker)
	}
	return nodes, nil
}

// alarm is an alarm as RabbitMQ lists it.
type alarm struct {
	Node     string `json:"node"`
	Resource string `json:"resource"`
}

func alarmsOf(nodes []httpapi.Node) []alarm {
	alarms := []alarm{}
	for _, n := range nodes {
		if n.MemoryAlarm {
			alarms = append(alarms, alarm{n.Name, "memory"})
		}
		if n.DiskAlarm {
			alarms = append(alarms, alarm{n.Name, "disk"})
		}
	}
	return alarms
}

func alarmTexts(alarms []alarm) (texts []string) {
	for _, a := range alarms {
		texts = append(texts, map[string]string{"memory": "Memory alarm", "disk": "Free disk space alarm"}[a.Resource]+" on node "+a.Node)
	}
	return texts
}

func checkLocalAlarms(ctx context.Context, x *ctl, _ []string) error {
	x.say("Asking node %s to report any local resource alarms ...", x.broker)
	nodes, err := x.nodes(ctx)
	if err != nil {
		return err
	}
	if alarms := alarmsOf(nodes[:1]); len(alarms) > 0 {
		return fail(exitUnavailable, "Node %s reported local alarms:\n\n%s", x.broker, strings.Join(alarmTexts(alarms), "\n"))
	}
	x.say("Node %s reported no local alarms", x.broker)
	return nil
}

func checkAlarms(ctx context.Context, x *ctl, _ []string) error {
	x.say("Asking node %s to report any known resource alarms ...", x.broker)
	nodes, err := x.nodes(ctx)
	if err != nil {
		return err
	}
	if alarms := alarmsOf(nodes); len(alarms) > 0 {
		return fail(exitUnavailable, "Alarms in the cluster:\n\n%s", strings.Join(alarmTexts(alarms), "\n"))
	}
	x.say("Node %s reported no alarms, local or clusterwide", x.broker)
	return nil
}

func checkPorts(ctx context.Context, x *ctl, _ []string) error {
	x.say("Testing TCP connections to all active listeners on node %s ...", x.broker)
	var o httpapi.Overview
	if err := x.api.Get(ctx, "overview?own=true", &o); err != nil {
		return err
	}
	var reached, missed []string
	for _, l := range listenersOf(&o) {
		host := l.Interface
		if ip := net.ParseIP(strings.Trim(host, "[]")); ip == nil || ip.IsUnspecified() {
			host = "127.0.0.1"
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
	fmt.Fprintf(x.out, "Successfully connected to ports %s on node %s.\n", strings.Join(reached, ", "), x.broker)
	return nil
}

// listener is a listener as RabbitMQ lists it.
type listener struct {
	Interface string `json:"interface"`
	Node      string `json:"node"`
	Port      int    `json:"port"`
	Protocol  string `json:"protocol"`
	Purpose   string `json:"purpose"`
}

var purposes = map[string]string{
	"amqp": "AMQP 0-9-1", "amqp/ssl": "AMQP 0-9-1 over TLS", "http": "HTTP API", "https": "HTTP API over TLS (HTTPS)",
	"http/prometheus": "Prometheus exporter API over HTTP",
}

func listenersOf(o *httpapi.Overview) []listener {
	listeners := []listener{}
	if o.Listeners == nil {
		return listeners
	}
	for _, l := range *o.Listeners {
		at := l.Address
		if strings.Contains(at, ":") {
			at = "[" + at + "]"
		}
		listeners = append(listeners, listener{at, l.Node, l.Port, l.Protocol, purposes[l.Protocol]})
	}
	return listeners
}

// section is a part of a status: a title and its lines.
type section struct {
	title string
	lines []string
}

func (x *ctl) writeSections(sections []section) {
	s := ui.StyleOf(x.styled)
	for i, part := range sections {
		if i > 0 {
			fmt.Fprintln(x.out)
		}
		if len(part.lines) == 0 {
			part.lines = []string{"(none)"}
		}
		fmt.Fprintln(x.styled, s.Bold(part.title))
		fmt.Fprintf(x.out, "\n%s\n", strings.Join(part.lines, "\n"))
	}
}

func (x *ctl) writeObject(v any) error {
	text, err := json.Marshal(v)
	if err == nil {
		_, err = x.out.Write(append(text, '\n'))
	}
	return err
}

func gigabytes(bytes int64) string {
	return strconv.FormatFloat(float64(bytes)/1e9, 'f', 4, 64) + " gb"
}

func status(ctx context.Context, x *ctl, _ []string) error {
	x.say("Status of node %s ...", x.broker)
	nodes, err := x.nodes(ctx)
	if err != nil {
		return err
	}
	var o httpapi.Overview
	var vhosts []json.RawMessage
	if err := cmp.Or(x.api.Get(ctx, "overview?own=true", &o), x.api.Get(ctx, "vhosts?columns=name", &vhosts)); err != nil {
		return err
	}
	n, listeners, alarms := &nodes[0], listenersOf(&o), alarmsOf(nodes)
	pid, _ := strconv.Atoi(n.PID)
	if x.options["formatter"] == "json" {
		type object = map[string]any
		return x.writeObject(object{
			"active_plugins": []string{}, "alarms": alarms, "data_directory": n.DataDirectory, "disk_free": n.DiskFree, "disk_free_limit": n.DiskFreeLimit,
			"erlang_version": o.Runtime, "is_under_maintenance": false, "listeners": listeners, "os": runtime.GOOS, "pid": pid,
			"file_descriptors": object{"total_used": n.FilesUsed, "total_limit": n.FilesTotal, "sockets_used": n.SocketsUsed, "sockets_limit": n.SocketsTotal},
			"memory":           object{"strategy": "rss", "total": object{"rss": n.MemoryUsed, "allocated": n.MemoryUsed, "erlang": n.MemoryUsed}},
			"product_name":     o.ProductName, "product_version": o.ProductVersion, "rabbitmq_version": o.RabbitMQVersion, "uptime": n.Uptime / 1000,
			"totals":                         object{"connection_count": o.ObjectTotals.Connections, "queue_count": o.ObjectTotals.Queues, "virtual_host_count": len(vhosts)},
			"vm_memory_high_watermark_limit": n.MemoryLimit, "vm_memory_calculation_strategy": "rss",
		})
	}
	var ports []string
	for _, l := range listeners {
		ports = append(ports, fmt.Sprintf("Interface: %s, port: %d, protocol: %s, purpose: %s", l.Interface, l.Port, l.Protocol, l.Purpose))
	}
	x.writeSections([]section{
		{"Runtime", []string{
			"OS PID: " + n.PID, "OS: " + runtime.GOOS, fmt.Sprintf("Uptime (seconds): %d", n.Uptime/1000), "Is under maintenance?: false",
			"RabbitMQ version: " + o.RabbitMQVersion, "Product: " + o.ProductName + " " + o.ProductVersion, "Node name: " + x.broker,
		}},
		{"Data directory", []string{"Node data directory: " + n.DataDirectory}},
		{"Alarms", alarmTexts(alarms)},
		{"Memory", []string{"Total memory used: " + gigabytes(n.MemoryUsed), "Calculation strategy: rss", "Memory high watermark setting: computed to: " + gigabytes(n.MemoryLimit)}},
		{"File Descriptors", []string{fmt.Sprintf("Total: %d, limit: %d", n.FilesUsed, n.FilesTotal), fmt.Sprintf("Sockets: %d, limit: %d", n.SocketsUsed, n.SocketsTotal)}},
		{"Free Disk Space", []string{"Low free disk space watermark: " + gigabytes(n.DiskFreeLimit), "Free disk space: " + gigabytes(n.DiskFree)}},
		{"Totals", []string{
			fmt.Sprint("Connection count: ", o.ObjectTotals.Connections), fmt.Sprint("Queue count: ", o.ObjectTotals.Queues), fmt.Sprint("Virtual host count: ", len(vhosts)),
		}},
		{"Listeners", ports},
	})
	return nil
}

func clusterStatus(ctx context.Context, x *ctl, _ []string) error {
	x.say("Cluster status of node %s ...", x.broker)
	nodes, err := x.nodes(ctx)
	if err != nil {
		return err
	}
	var o httpapi.Overview
	if err := x.api.Get(ctx, "overview", &o); err != nil {
		return err
	}
	listeners, alarms := make(map[string][]listener), alarmsOf(nodes)
	var all, running, versions, ports, maintenance []string
	described := make(map[string]map[string]string)
	state := make(map[string]string)
	for _, l := range listenersOf(&o) {
		listeners[l.Node] = append(listeners[l.Node], l)
		ports = append(ports, fmt.Sprintf("Node: %s, interface: %s, port: %d, protocol: %s, purpose: %s", l.Node, l.Interface, l.Port, l.Protocol, l.Purpose))
	}
	for _, n := range nodes {
		all = append(all, n.Name)
		if !n.Running {
			continue
		}
		running = append(running, n.Name)
		described[n.Name] = map[string]string{"rabbitmq_name": "RabbitMQ", "rabbitmq_version": n.Compatible, "erlang_version": o.Runtime}
		versions = append(versions, fmt.Sprintf("%s: RabbitMQ %s on %s", n.Name, n.Compatible, o.Runtime))
		state[n.Name] = "not under maintenance"
		maintenance = append(maintenance, "Node: "+n.Name+", status: not under maintenance")
	}
	if x.options["formatter"] == "json" {
		return x.writeObject(map[string]any{
			"alarms": alarms, "cluster_name": o.ClusterName, "disk_nodes": all, "feature_flags": []string{}, "listeners": listeners,
			"maintenance_status": state, "partitions": map[string]any{}, "ram_nodes": []string{}, "running_nodes": running, "versions": described,
		})
	}
	x.writeSections([]section{
		{"Basics", []string{"Cluster name: " + o.ClusterName}}, {"Disk Nodes", all}, {"Running Nodes", running}, {"Versions", versions},
		{"Maintenance status", maintenance}, {"Alarms", alarmTexts(alarms)}, {"Network Partitions", nil}, {"Listeners", ports}, {"Feature flags", nil},
	})
	return nil
}
