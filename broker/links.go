package broker

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/httpserver"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/shovels"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// startLinks starts the engine for shovels, federation, moves and the migration. The engine starts
// before the broker is ready, so that a broker with a slow start can leave its links to the other brokers.
func (b *Broker) startLinks() *links.Engine {
	config := link.Config{
		Name: b.config.Name, Metadata: b.metadata, Watcher: b.metadata, Connect: b.operations.Connect, Network: b.config.network(),
		Clock: b.clock, Owner: b.logins.Owner, MoveBatch: b.http.MoveBatch, Logger: b.logger, TLSDefaults: b.config.LinkTLS, OnState: b.eventExchange.OnLink,
	}
	b.migrations = migration.New(migration.Config{
		Links: config, CatchUp: b.metadata.CatchUp, Call: b.http.Call,
		Copier: copier.Config{Metadata: b.metadata, Definitions: b.newDefinitions(), Parse: httpserver.ReadDefinitionsLeniently},
	})
	serves := func() bool {
		return b.life.Ready() && b.operations.Clients() != apitypes.ClientsStopped && !b.cluster.Health.IsSick(b.config.Name)
	}
	for name, problem := range b.config.shovelProblems() {
		b.logger.Warn("a static shovel is invalid, and stays stopped", "name", name, "why", problem)
	}
	host := links.HostConfig{Replica: linksReplica{b.metadata}, Serves: serves, PlanMore: b.migrations.Plan, Shovels: b.config.Shovels}
	return links.Start(b.life.Context(), config, host)
}

// linksReplica makes the topology's leader take a stalled broker's links, as it takes an unreachable one's.
type linksReplica struct{ *metadata.Store }

func (r linksReplica) Unreachable() map[string]time.Time { return r.Unavailable() }

// shovelProblems maps the name of each invalid static shovel to the reason.
func (c Config) shovelProblems() map[string]string {
	problems := map[string]string{}
	for name, value := range c.Shovels {
		if problem := shovels.CheckStatic(name, value); problem != "" {
			problems[name] = problem
		}
	}
	return problems
}

// stopLinks stops this broker's links before their local connections stop working. If the broker is
// in a cluster and the stop is orderly, stopLinks also hands the links to the other brokers.
func (b *Broker) stopLinks(ctx context.Context) {
	if b.links == nil {
		return
	}
	b.links.Stop()
	if b.life.Failure() == nil && !b.cluster.Alone() {
		ctx, cancel := b.cluster.Elections.UntilMinority(ctx, entry.Topology)
		defer cancel()
		b.links.HandOver(ctx)
	}
}
