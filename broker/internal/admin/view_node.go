package admin

import (
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/figures"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/processors"
)

// FollowedRabbitMQ is the RabbitMQ version that this API imitates. Tools use the version to decide
// which calls to make.
const FollowedRabbitMQ = "3.13.7"

func newListenerView(node string, l Listener) httpapi.Listener {
	v := httpapi.Listener{Node: node, Protocol: l.Protocol}
	if l.Address == nil {
		return v
	}
	host, port, err := net.SplitHostPort(l.Address.String())
	if err != nil {
		v.Address = l.Address.String()
		return v
	}
	v.Address = host
	v.Port, _ = strconv.Atoi(port) // A bound listener's port is a number.
	return v
}

var nodeBasics = httpapi.NodeBasics{RatesMode: "basic", Plugins: []string{}, Compatible: FollowedRabbitMQ}

func newPeerView(b *Broker) httpapi.Peer {
	v := httpapi.Peer{
		Name: b.Name, Type: "disc", Running: b.Up, PID: "0", NodeBasics: nodeBasics,
		MemoryAlarm: strings.Contains(b.Alarm, "memory"), DiskAlarm: strings.Contains(b.Alarm, "disk"),
	}
	if b.Up {
		v.Uptime = time.Since(b.Since).Milliseconds()
	}
	return v
}

func (s *Server) nodeView(n *Node) httpapi.Node {
	totals, stats := s.config.Source.Totals(nil), s.config.Source.Log()
	v := httpapi.Node{
		Name: n.Name, Type: "disc", Running: s.config.Source.Healthy() == nil, Processors: processors.Count(),
		Uptime: time.Since(n.Started).Milliseconds(), PID: strconv.Itoa(os.Getpid()),
		MemoryUsed: n.MemoryUsed, MemoryLimit: n.MemoryLimit, MemoryAlarm: n.MemoryAlarm,
		DiskFree: n.DiskFree, DiskFreeLimit: n.DiskFreeLimit, DiskAlarm: n.DiskAlarm,
		FilesUsed: n.FilesOpen, FilesTotal: n.FilesMax, SocketsUsed: totals.Connections, SocketsTotal: n.SocketsMax,
		DataDirectory: n.DataDirectory, Partitions: []string{}, Version: s.config.Version, Goroutines: runtime.NumGoroutine(),
		Log: &httpapi.Log{
			DiskBytes: stats.DiskBytes, LiveBytes: stats.LiveBytes, Segments: stats.Segments, Compactions: stats.Compactions,
			Fsyncs: s.config.Metrics.fsyncs.Load(),
		},
		Groups: views(s.groups(), newGroupView), NodeBasics: nodeBasics,
	}
	return v
}

func newGroupView(g *Group) httpapi.Group {
	return httpapi.Group{ID: g.ID, Role: g.Role, Leader: g.Leader, Term: g.Term, Commit: g.Commit, Applied: g.Applied, Last: g.Last}
}

func newChurnView(t *figures.Totals, r *rate[figures.Totals]) httpapi.ChurnRates {
	details := func(get func(*figures.Totals) uint64) httpapi.Details { return httpapi.Details{Rate: r.of(get)} }
	return httpapi.ChurnRates{
		ConnectionsOpened: t.ConnectionsOpened, ConnectionsOpenedDetails: details(func(t *figures.Totals) uint64 { return t.ConnectionsOpened }),
		ConnectionsClosed: t.ConnectionsClosed, ConnectionsClosedDetails: details(func(t *figures.Totals) uint64 { return t.ConnectionsClosed }),
		ChannelsOpened: t.ChannelsOpened, ChannelsOpenedDetails: details(func(t *figures.Totals) uint64 { return t.ChannelsOpened }),
		ChannelsClosed: t.ChannelsClosed, ChannelsClosedDetails: details(func(t *figures.Totals) uint64 { return t.ChannelsClosed }),
		QueuesDeclared: t.QueuesDeclared, QueuesDeclaredDetails: details(func(t *figures.Totals) uint64 { return t.QueuesDeclared }),
		QueuesCreated: t.QueuesCreated, QueuesCreatedDetails: details(func(t *figures.Totals) uint64 { return t.QueuesCreated }),
		QueuesDeleted: t.QueuesDeleted, QueuesDeletedDetails: details(func(t *figures.Totals) uint64 { return t.QueuesDeleted }),
	}
}
