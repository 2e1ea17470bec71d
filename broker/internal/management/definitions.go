package management

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/definitions"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// Import implements admin.Importer.
func (s *Source) Import(ctx context.Context, d *definitions.File, by string) (httpapi.Imported, error) {
	if err := s.notServing(); err != nil {
		return httpapi.Imported{}, err
	}
	ctx, cancel := s.Life.CallContext(ctx)
	defer cancel()
	if d.HasLinks() {
		s.awaitLinkLevel(ctx)
	}
	done, err := s.Definitions.Import(ctx, d, definitions.Options{By: by})
	var full *amqp.Error
	switch {
	case errors.Is(err, httpapi.ErrInvalid), errors.Is(err, httpapi.ErrRefused): // These errors are returned unchanged, even after a timeout.
	case errors.As(err, &full):
		err = fmt.Errorf("%w: %s", httpapi.ErrRefused, full.Text)
	case err != nil && ctx.Err() != nil:
		err = fmt.Errorf("no majority of the brokers has stored the change yet, and it may take effect later: %w", context.Cause(ctx))
	}
	return done, err
}
