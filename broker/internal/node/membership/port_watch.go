package membership

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// probeInterval is the pause between two connections to an unreachable broker's port.
	probeInterval = 500 * time.Millisecond
	// closedAfter is how many refusals in a row show that the process has ended. One proves nothing, because a living
	// broker closes its port while it restarts its NATS server.
	closedAfter = 4
)

// portWatch tells a broker whose process has ended from a silent one. The machine of the first refuses connections to
// the backbone's port. A frozen broker's machine accepts them, and a partition lets them time out. A firewall that
// refuses in the broker's place looks like an end. With external NATS there is no such port, so each broker is silent.
type portWatch struct {
	refusals atomic.Int64 // in a row
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// watchPort probes an unreachable broker until portWatch.stop. It does so only while this broker leads the topology, and
// the group has queues.
func (m *Member) watchPort(name string, group entry.GroupID) *portWatch {
	ctx, cancel := context.WithCancel(m.Life.Context())
	w := &portWatch{cancel: cancel}
	w.running.Go(func() {
		for base.Sleep(ctx, probeInterval) == nil {
			matters := m.Metadata.LeadingTerm() != 0 && m.Metadata.MemoryQueues.Count(group) > 0
			if matters && m.refusesConnections(ctx, name) {
				w.refusals.Add(1)
			} else {
				w.refusals.Store(0)
			}
		}
	})
	return w
}

func (w *portWatch) isClosed() bool { return w.refusals.Load() >= closedAfter }

func (w *portWatch) stop() {
	w.cancel()
	w.running.Wait()
}

// refusesConnections sends a survey, which changes nothing at a broker that runs.
func (m *Member) refusesConnections(ctx context.Context, name string) bool {
	config := m.Endpoint.Config()
	if config.NATS != "" {
		return false
	}
	request, _ := json.Marshal(joinRequest{Name: m.name, Member: noMember, Founders: m.Layout.Members().Founders}) // It always encodes.
	_, err := backbone.AskOnce(ctx, config, []string{m.Cluster.Roster.Address(name)}, request)
	return errors.Is(err, syscall.ECONNREFUSED)
}
