package broker

import (
	"context"
	"log/slog"

	"github.com/mirrormq/mirrormq/broker/internal/node/leaders"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// lastCommits owns what a stopping broker still submits to the groups. It waits only for groups with a majority.
type lastCommits struct {
	gateways  *base.Table[entry.GroupID, *gateway.Client]
	groups    *base.Table[entry.GroupID, *queuegroup.Group]
	elections *leaders.Elections
	logger    *slog.Logger
}

// awaitCommits waits until earlier submissions are committed in every group that has a majority.
func (l *lastCommits) awaitCommits(ctx context.Context) {
	for id, w := range l.gateways.All() {
		if id >= entry.Volatile && l.groups.Get(id) == nil {
			continue
		}
		ctx, cancel := l.elections.UntilMinority(ctx, id)
		if _, err := w.SubmitAndWait(ctx, raftgroup.TakeOps()); err != nil {
			l.logger.Warn("stopping before all submissions are committed", "group", id, "err", err)
		}
		cancel()
	}
}

// removeRecipients reports to the groups that this broker's clients hold no deliveries. A group
// without a majority can't record the report. Such a group will set the redelivered flag on every
// message that the clients may have held.
func (l *lastCommits) removeRecipients(ctx context.Context) {
	for id, w := range l.gateways.All() {
		if id == entry.Topology || id >= entry.Volatile || w.HasChannels() {
			continue
		}
		ctx, cancel := l.elections.UntilMinority(ctx, id)
		if _, err := w.SubmitAndWait(ctx, queue.AppendRemoveRecipient(raftgroup.TakeOps(), w.Session)); err != nil {
			l.logger.Debug("stopping without telling a group that this broker's clients hold no deliveries", "group", id, "err", err)
		}
		cancel()
	}
}
