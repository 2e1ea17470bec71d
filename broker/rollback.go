package broker

import (
	"context"
	"log/slog"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// rollbackWatch keeps this broker from trusting files that a run of the former release has left outdated.
type rollbackWatch struct {
	datadir.Rollback
	logger *slog.Logger
}

func (c Config) rollbackWatch(logger *slog.Logger) rollbackWatch {
	return rollbackWatch{datadir.Rollback{Data: c.dataDirectory(), Log: c.logDirectory()}, logger}
}

// begin removes such files. REQUIRES: the log is open, and the broker has neither read its time nor its stage of encryption.
func (w rollbackWatch) begin() error {
	hasRun, err := w.ForgetOutdated()
	if err != nil {
		return setting.Errorf("data", "data directory: %w", err)
	}
	if hasRun {
		w.warnOf(w.Watch())
	}
	return nil
}

// follow ends the watch when the format level has risen. It also begins the watch at a broker that has joined a cluster
// whose level is held.
func (w rollbackWatch) follow(ctx context.Context, store *metadata.Store) {
	if store.Await(ctx, func(s *topology.State) bool {
		return topology.IsLevelHeld(s) || s.FormatLevel() >= topology.FormatLevel
	}) != nil {
		return
	}
	if store.FormatLevel() < topology.FormatLevel {
		w.warnOf(w.Watch())
	}
	if store.AwaitFormatLevel(ctx, topology.FormatLevel) == nil {
		w.warnOf(w.End())
	}
}

// warnOf only logs an error, because a full disk must not stop the start.
func (w rollbackWatch) warnOf(err error) {
	if err != nil {
		w.logger.Warn("can't note in the data directory whether the upgrade may be rolled back", "err", err)
	}
}
