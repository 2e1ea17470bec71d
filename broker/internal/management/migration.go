package management

import (
	"context"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/links"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// LookAtOldBroker implements admin.Migrations, as do the other methods in this file.
func (s *Source) LookAtOldBroker(ctx context.Context, user string, source httpapi.MigrationSource) (httpapi.MigrationReport, error) {
	if err := s.notServing(); err != nil {
		return httpapi.MigrationReport{}, err
	}
	s.awaitLinkLevel(ctx) // A new broker would otherwise report what only its first moments lack.
	return s.Migrations.Look(ctx, user, source)
}

func (s *Source) StartMigration(ctx context.Context, user string, source httpapi.MigrationSource) error {
	if err := s.notServing(); err != nil {
		return err
	}
	if s.awaitLinkLevel(ctx) < topology.LinkLevel {
		return fmt.Errorf("%w: %w", httpapi.ErrRefused, links.ErrOldBrokers)
	}
	return s.Migrations.Start(ctx, user, source)
}

func (s *Source) Migration(ctx context.Context) (httpapi.Migration, error) {
	if err := s.Opened(); err != nil {
		return httpapi.Migration{}, err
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
