package migration

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// look is the step look. It changes nothing on either side.
func look(ctx context.Context, s *session) (apitypes.MigrationReport, error) {
	_, id := s.attempt.Config.Cluster()
	return s.old.Look(ctx, oldbroker.LookConfig{
		ClusterID: id, FreeDisk: freeDisk(ctx, s),
		Preview: func(ctx context.Context, old apitypes.OldBroker, definitions []byte) (copier.Result, error) {
			return preview(ctx, s, exportOf(old, definitions, false))
		},
	})
}

// preview tries the step make with the given definitions.
func preview(ctx context.Context, s *session, export copier.Export) (copier.Result, error) {
	c := s.copying
	c.Logger, c.Owner, c.Vhosts, c.OwnURIs = s.logger, s.attempt.Owner, s.source.Vhosts, s.ownURIs
	c.OldPassword, c.RunningLinks = s.old.PasswordOf(c.Owner), s.old.RunningLinks
	c.Read = func(context.Context) (copier.Export, error) { return export, nil }
	return copier.New(c).Preview(ctx)
}

// freeDisk returns the bytes that the fullest broker can store before its disk alarm, or -1 if no
// broker has told its free space.
func freeDisk(ctx context.Context, s *session) int64 {
	least := int64(-1)
	var nodes []apitypes.Node
	if err := s.getHere(ctx, "nodes", &nodes); err != nil {
		return least
	}
	for _, node := range nodes {
		if free := max(node.DiskFree-node.DiskFreeLimit, 0); node.DiskFree > 0 && (least < 0 || free < least) {
			least = free
		}
	}
	return least
}

func (s *session) ownURIs(ctx context.Context, uris []string) map[string]bool {
	return pumps.OwnURIs(ctx, s.attempt, uris)
}
