package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Import implements httpserver.Importer.
func (s *Source) Import(ctx context.Context, d *definitions.File, by string) (apitypes.Imported, error) {
	if err := s.notServing(); err != nil {
		return apitypes.Imported{}, err
	}
	ctx, cancel := s.Life.CallContext(ctx)
	defer cancel()
	if d.HasLinks() {
		s.awaitLinkLevel(ctx)
	}
	done, err := s.Definitions.Import(ctx, d, definitions.Options{By: by})
	var full *amqp.Error
	switch {
	case errors.Is(err, apitypes.ErrInvalid), errors.Is(err, apitypes.ErrRefused): // These errors are returned unchanged, even after a timeout.
	case errors.As(err, &full):
		err = fmt.Errorf("%w: %s", apitypes.ErrRefused, full.Text)
	case err != nil && ctx.Err() != nil:
		err = fmt.Errorf("no majority of the brokers has stored the change yet, and it may take effect later: %w", context.Cause(ctx))
	}
	return done, err
}
