package httpserver

import (
	"os"
	"runtime"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

var nodeBasics = apitypes.NodeBasics{RatesMode: "basic", Plugins: []string{}, Compatible: apitypes.FollowedRabbitMQ}

func newPeerView(b *apitypes.Broker) apitypes.Peer {
	v := apitypes.Peer{
		Name: b.Name, Type: "disc", Running: b.Running, PID: "0", NodeBasics: nodeBasics,
		MemoryAlarm: b.Alarm.Has(apitypes.MemoryAlarm), DiskAlarm: b.Alarm.Has(apitypes.DiskAlarm),
	}
	if b.Running {
		v.Uptime = time.Since(b.Since).Milliseconds()
	}
	return v
}

// nodeView returns this broker's node, with details of its process, log and groups added.
func (s *nodeHandlers) nodeView(n *apitypes.Node) apitypes.Node {
	v, log := *n, s.source.Log()
	v.Type, v.NodeBasics, v.Partitions, v.Version = "disc", nodeBasics, []string{}, s.release
	v.Plugins, v.BeingDrained = notNil(n.Plugins), n.BeingDrained
	v.Running, v.Uptime = s.source.Healthy() == nil, time.Since(n.Started).Milliseconds()
	v.PID, v.Processors, v.Goroutines = strconv.Itoa(os.Getpid()), runtime.GOMAXPROCS(0), runtime.NumGoroutine()
	v.SocketsUsed = s.source.Totals(nil).Connections
	log.Fsyncs = s.metrics.Fsyncs()
	v.Log, v.Groups = &log, views(s.groups(), func(g *apitypes.ClusterGroup) apitypes.Group { return g.Group })
	return v
}
