package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// View implements httpserver.Topology, as do Change and Add.
func (s *Source) View(f func(*topology.State)) {
	if s.isOpen.Load() {
		s.Metadata.View(f)
	}
}

// read calls get on the topology and returns the result. It returns the zero value while the broker
// starts.
func read[T any](s *Source, get func(*topology.State) T) (result T) {
	s.View(func(state *topology.State) { result = get(state) })
	return result
}

func (s *Source) Change(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
	return propose(ctx, s, s.Metadata.Change, ops)
}

func (s *Source) Add(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
	return propose(ctx, s, s.Metadata.Add, ops)
}

func (s *Source) DeleteVhost(ctx context.Context, name string) error {
	existed, err := propose(ctx, s, s.Metadata.Deleter.DeleteVhost, name)
	if err == nil && !existed {
		return apitypes.ErrNotFound
	}
	return err
}

// inTouchTimeout bounds CheckInTouch. It outlasts an election, and the time in which a broker notices a partition.
const inTouchTimeout = 5 * time.Second

// CheckInTouch implements httpserver.Topology. In a cluster, it costs one refresh of the topology.
func (s *Source) CheckInTouch(ctx context.Context) error {
	switch {
	case s.Life.Paused() || s.Life.Partitioned() != nil:
		return s.Life.Readiness()
	case !s.Life.Ready() || !s.Metadata.MayLag():
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, inTouchTimeout)
	defer cancel()
	if s.Metadata.Refresh(ctx) != nil {
		return cmp.Or(s.Life.Outage(), errOutOfTouch)
	}
	return nil
}

var errOutOfTouch = apitypes.WithKind(apitypes.KindNoMajority, errors.New("no majority of the brokers has answered"))

// propose submits a change while the broker serves clients, and words the error for the HTTP API.
func propose[Change, Result any](ctx context.Context, s *Source, submit func(context.Context, Change) (Result, error), change Change) (
	result Result, err error,
) {
	if err := s.Serving(); err != nil {
		return result, err
	}
	ctx, cancel := s.Life.CallContext(ctx)
	defer cancel()
	result, err = submit(ctx, change)
	var full *amqp.Error
	switch {
	case errors.As(err, &full):
		err = apitypes.WithKind(full.Kind, apitypes.Refused("%s", full.Text))
	case err != nil:
		err = fmt.Errorf("%w: %w", errNoMajority, cmp.Or(context.Cause(ctx), err))
	}
	return result, err
}

var errNoMajority = errors.New("no majority of the brokers has stored the change yet, and it may take effect later")

// Import implements httpserver.Source.
func (s *Source) Import(ctx context.Context, d *definitions.File, by string) (apitypes.Imported, error) {
	if err := s.Serving(); err != nil {
		return apitypes.Imported{}, err
	}
	ctx, cancel := s.Life.CallContext(ctx)
	defer cancel()
	done, err := s.Definitions.Import(ctx, d, definitions.Options{By: by})
	var full *amqp.Error
	switch {
	case errors.Is(err, apitypes.ErrInvalid), errors.Is(err, apitypes.ErrRefused): // These errors are returned unchanged, even after a timeout.
	case errors.As(err, &full):
		err = apitypes.WithKind(full.Kind, apitypes.Refused("%s", full.Text))
	case err != nil && ctx.Err() != nil:
		err = fmt.Errorf("%w: %w", errNoMajority, context.Cause(ctx))
	}
	return done, err
}
