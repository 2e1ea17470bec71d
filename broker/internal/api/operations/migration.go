package operations

import (
	"context"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// LookAtOldBroker implements httpserver.Migrations, as do the other methods in this file.
func (s *Source) LookAtOldBroker(ctx context.Context, user string, source apitypes.MigrationSource) (apitypes.MigrationReport, error) {
	if err := s.notServing(); err != nil {
		return apitypes.MigrationReport{}, err
	}
	s.AwaitLinkLevel(ctx) // A new broker would otherwise report what only its first moments lack.
	return s.Migrations.Look(ctx, user, source)
}

func (s *Source) StartMigration(ctx context.Context, user string, source apitypes.MigrationSource) error {
	if err := s.notServing(); err != nil {
		return err
	}
	if s.AwaitLinkLevel(ctx) < topology.LinkLevel {
		return fmt.Errorf("%w: %w", apitypes.ErrRefused, links.ErrOldBrokers)
	}
	return s.Migrations.Start(ctx, user, source)
}

func (s *Source) Migration(ctx context.Context) (apitypes.Migration, error) {
	if err := s.Opened(); err != nil {
		return apitypes.Migration{}, err
	}
	return s.Migrations.Status(ctx)
}

func (s *Source) ChangeMigration(ctx context.Context, user, request string, force bool) error {
	if err := s.notServing(); err != nil {
		return err
	}
	return s.Migrations.Request(ctx, user, request, force)
}

func (s *Source) CancelMigration(ctx context.Context, user string) (gone bool, err error) {
	if err := s.notServing(); err != nil {
		return false, err
	}
	return s.Migrations.Cancel(ctx, user)
}
