package broker

import (
	"context"
	"log/slog"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// openTransition reads whether this broker may talk plain text although it has a secret. It returns nil in a
// simulation, whose bus has no connections. REQUIRES: the layout is not stored yet, if the data directory is new.
func openTransition(config *Config, logger *slog.Logger) (*backbone.Transition, error) {
	if config.Machine.Bus != nil {
		return nil, nil
	}
	data := config.dataDirectory()
	save := func(stage backbone.Stage) {
		if err := datadir.WriteStage(data, stage); err != nil {
			logger.Error("can't save whether the traffic between brokers must be encrypted", "err", err)
		}
	}
	stage, isStored := datadir.ReadStage(data)
	switch {
	case isStored || !config.clustered():
	case datadir.IsNew(data): // Without the file, the next start would take the data for those of an older release.
		if err := datadir.WriteStage(data, stage); err != nil {
			return nil, setting.Errorf("data", "data directory: %w", err)
		}
	default: // A full disk must not stop this start.
		save(stage)
	}
	return backbone.NewTransition(stage, save), nil
}

// endPlainText ends the plain text between brokers for good, once all members can encrypt.
func endPlainText(ctx context.Context, store *metadata.Store, transition *backbone.Transition) {
	if store.AwaitFormatLevel(ctx, topology.EncryptionLevel) == nil {
		transition.Advance(backbone.PlainEnded)
	}
}
