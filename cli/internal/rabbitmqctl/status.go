package rabbitmqctl

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

var statusCommands = []command{
	{"status", "[--unit <unit>]", "shows the broker's status", 0, 0, 0, connected, status},
	{"cluster_status", "", "shows the brokers of the cluster", 0, 0, 0, connected, clusterStatus},
	{"report", "", "shows the status and lists all objects", 0, 0, 0, connected, report},
	{"memory_breakdown", "[--unit <unit>]", "shows the broker's memory use", 0, 0, 0, connected, memoryBreakdown},
	{"version", "", "shows the version of RabbitMQ that this program behaves as", 0, 0, 0, unconnected, printVersion},
	{"server_version", "", "shows the version of RabbitMQ that the broker behaves as", 0, 0, 0, connected, serverVersion},
}

func printVersion(_ context.Context, x *ctl, _ []string) error {
	return x.answer(apitypes.FollowedRabbitMQ, object{"version": apitypes.FollowedRabbitMQ})
}

func serverVersion(ctx context.Context, x *ctl, _ []string) error {
	x.say("Asking node %s for its RabbitMQ version...", x.broker)
	var version string
	if err := x.api.Get(ctx, "version", &version); err != nil {
		return err
	}
	return x.answer(version, object{"result": "ok", "value": version})
}

// nodes returns all brokers, with the connected broker first.
func (x *ctl) nodes(ctx context.Context) ([]apitypes.Node, error) {
	var nodes []apitypes.Node
	if err := x.api.Get(ctx, "nodes", &nodes); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(nodes, func(n apitypes.Node) bool { return n.Name == x.broker }); i > 0 {
		nodes = slices.Concat(nodes[i:i+1], nodes[:i], nodes[i+1:])
	}
	if len(nodes) == 0 {
		return nil, fmt.Errorf("%s knows no brokers", x.broker)
	}
	return nodes, nil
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

// sizeFormat returns a function that formats a number of bytes in the unit that --unit asks for.
func (x *ctl) sizeFormat() (func(bytes int64) string, error) {
	unit := strings.ToLower(cmp.Or(x.options["unit"], "gb"))
	factor := map[string]float64{"bytes": 1, "kb": 1e3, "kilobytes": 1e3, "mb": 1e6, "megabytes": 1e6, "gb": 1e9, "gigabytes": 1e9, "tb": 1e12, "terabytes": 1e12}[unit]
	if factor == 0 {
		return nil, fail(exitUsage, "unit '%s' is not supported. Please use one of: bytes, mb, gb", unit)
	}
	decimals := 4
	if factor == 1 {
		decimals = 0
	}
	return func(bytes int64) string {
		return strconv.FormatFloat(float64(bytes)/factor, 'f', decimals, 64) + " " + unit
	}, nil
}

// memoryBreakdown reports a single category, because Go's heap does not distinguish the memory of
// queues from the memory of connections.
func memoryBreakdown(ctx context.Context, x *ctl, _ []string) error {
	size, err := x.sizeFormat()
	if err != nil {
		return err
	}
	x.say("Reporting memory breakdown on node %s...", x.broker)
	nodes, err := x.nodes(ctx)
	if err != nil {
		return err
	}
	used := nodes[0].MemoryUsed
	return x.answer("other_system: "+size(used)+" (100.0%)", object{"other_system": object{"bytes": used, "percentage": 100}})
}

func report(ctx context.Context, x *ctl, _ []string) error {
	x.say("Reporting server status of node %s ...", x.broker)
	run := func(x *ctl, parts ...action) error {
		for _, part := range parts {
			fmt.Fprintln(x.out)
			if err := part(ctx, x, nil); err != nil {
				return err
			}
		}
		return nil
	}
	var vhosts []apitypes.Vhost
	err := cmp.Or(run(x, status, clusterStatus, listConnections, listChannels, listGlobalParameters), x.api.Get(ctx, "vhosts?columns=name", &vhosts))
	for i := 0; i < len(vhosts) && err == nil; i++ {
		err = run(x.at(vhosts[i].Name), listQueues, listExchanges, listBindings, listPermissions, policies.list, reportParameters)
	}
	return err
}

func status(ctx context.Context, x *ctl, _ []string) error {
	size, err := x.sizeFormat()
	if err != nil {
		return err
	}
	x.say("Status of node %s ...", x.broker)
	nodes, err := x.nodes(ctx)
	if err != nil {
		return err
	}
	var o apitypes.Overview
	var vhosts []json.RawMessage
	if err := cmp.Or(x.api.Get(ctx, "overview?own=true", &o), x.api.Get(ctx, "vhosts?columns=name", &vhosts)); err != nil {
		return err
	}
	n, listeners, alarms := &nodes[0], listenersOf(&o), alarmsOf(nodes)
	pid, _ := strconv.Atoi(n.PID)
	if x.wantsJSON() {
		return x.answer("", object{
			"active_plugins": n.Plugins, "alarms": alarms, "data_directory": n.DataDirectory, "disk_free": n.DiskFree, "disk_free_limit": n.DiskFreeLimit,
			"erlang_version": o.Runtime, "is_under_maintenance": n.BeingDrained, "listeners": listeners, "os": runtime.GOOS, "pid": pid,
			"file_descriptors": object{"total_used": n.FilesUsed, "total_limit": n.FilesTotal, "sockets_used": n.SocketsUsed, "sockets_limit": n.SocketsTotal},
			"memory":           object{"strategy": "rss", "total": object{"rss": n.MemoryUsed, "allocated": n.MemoryUsed, "erlang": n.MemoryUsed}},
			"product_name":     o.ProductName, "product_version": o.ProductVersion, "rabbitmq_version": o.RabbitMQVersion, "uptime": n.Uptime / 1000,
			"totals":                         object{"connection_count": o.ObjectTotals.Connections, "queue_count": o.ObjectTotals.Queues, "virtual_host_count": len(vhosts)},
			"vm_memory_high_watermark_limit": n.MemoryLimit, "vm_memory_calculation_strategy": "rss",
		})
	}
	var ports []string
	for _, l := range listeners {
		ports = append(ports, l.String())
	}
	x.writeSections([]section{
		{"Runtime", []string{
			"OS PID: " + n.PID, "OS: " + runtime.GOOS, fmt.Sprintf("Uptime (seconds): %d", n.Uptime/1000), fmt.Sprint("Is under maintenance?: ", n.BeingDrained),
			"RabbitMQ version: " + o.RabbitMQVersion, "Product: " + o.ProductName + " " + o.ProductVersion, "Node name: " + x.broker,
		}},
		{"Data directory", []string{"Node data directory: " + n.DataDirectory}},
		{"Alarms", alarmTexts(alarms)},
		{"Memory", []string{"Total memory used: " + size(n.MemoryUsed), "Calculation strategy: rss", "Memory high watermark setting: computed to: " + size(n.MemoryLimit)}},
		{"File Descriptors", []string{fmt.Sprintf("Total: %d, limit: %d", n.FilesUsed, n.FilesTotal), fmt.Sprintf("Sockets: %d, limit: %d", n.SocketsUsed, n.SocketsTotal)}},
		{"Free Disk Space", []string{"Low free disk space watermark: " + size(n.DiskFreeLimit), "Free disk space: " + size(n.DiskFree)}},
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
	var o apitypes.Overview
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
		state[n.Name] = maintenanceOf(&n)
		maintenance = append(maintenance, "Node: "+n.Name+", status: "+state[n.Name])
		if !n.Running {
			continue
		}
		running = append(running, n.Name)
		described[n.Name] = map[string]string{"rabbitmq_name": "RabbitMQ", "rabbitmq_version": n.Compatible, "erlang_version": o.Runtime}
		versions = append(versions, fmt.Sprintf("%s: RabbitMQ %s on %s", n.Name, n.Compatible, o.Runtime))
	}
	flags := apitypes.FeatureFlags()
	var flagLines []string
	for _, flag := range flags {
		flagLines = append(flagLines, "Flag: "+flag.Name+", state: "+flag.State)
	}
	if x.wantsJSON() {
		return x.answer("", object{
			"alarms": alarms, "cluster_name": o.ClusterName, "disk_nodes": all, "feature_flags": flags, "listeners": listeners,
			"maintenance_status": state, "partitions": map[string]any{}, "ram_nodes": []string{}, "running_nodes": running, "versions": described,
		})
	}
	x.writeSections([]section{
		{"Basics", []string{"Cluster name: " + o.ClusterName}}, {"Disk Nodes", all}, {"Running Nodes", running}, {"Versions", versions},
		{"Maintenance status", maintenance}, {"Alarms", alarmTexts(alarms)}, {"Network Partitions", nil}, {"Listeners", ports}, {"Feature flags", flagLines},
	})
	return nil
}

// maintenanceOf says in RabbitMQ's words whether a broker is drained.
func maintenanceOf(n *apitypes.Node) string {
	switch {
	case !n.Running:
		return "unknown"
	case n.BeingDrained:
		return "marked for maintenance"
	}
	return "not under maintenance"
}
