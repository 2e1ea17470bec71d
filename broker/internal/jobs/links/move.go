package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// A move uses no AMQP connection. Its broker asks the source queue's leader for one batch at a time,
// and stores the position and the counts in the topology after each batch. Another broker can
// continue from there. If that broker repeats a batch, package backlog drops the duplicates.

const (
	// moveRetryDelay is the pause after a batch has failed with a temporary error.
	moveRetryDelay = 500 * time.Millisecond
	// moveResultTime is how long the result of a move stays visible.
	moveResultTime = 10 * time.Minute
)

// errWaits ends an attempt that must be repeated, but has not failed. The link's status has the reason.
var errWaits = errors.New("the link waits")

// finalStatuses lists the HTTP statuses of the errors that end a move.
var finalStatuses = []int{http.StatusBadRequest, http.StatusUnauthorized, http.StatusNotFound, http.StatusConflict}

func planMoves(s *topology.State) (specs []link.Spec) {
	for _, m := range moveRecords(s) {
		spec := link.Spec{
			ID:    linkstate.LinkID{Vhost: m.stored.Vhost, Kind: linkstate.MoveLink, Name: m.stored.Name},
			Owner: m.stored.Owner, Settings: m.Started.Format(time.RFC3339Nano), ReconnectDelay: moveRetryDelay, Run: runMove,
			Describe: apitypes.Link{
				Source: apitypes.LinkEnd{Protocol: "local", Queue: m.Next.Queue}, Destination: apitypes.LinkEnd{Protocol: "local", Queue: m.Next.To},
			},
		}
		if m.HasEnded() { // The link now only waits until the result expires, so it doesn't need the rights of a user.
			spec.Unlisted, spec.Owner = true, cmp.Or(spec.Owner, users.Operator)
		}
		specs = append(specs, spec)
	}
	return specs
}

// runMove moves batches until the move ends. It then keeps the result for moveResultTime.
func runMove(ctx context.Context, a *link.Attempt) error {
	for isNoted := false; ctx.Err() == nil; {
		m := readMove(a.Config.Metadata, a.ID.Vhost, a.ID.Name)
		var err error
		switch {
		case m == nil:
			return nil
		case m.HasEnded():
			if err = base.Sleep(ctx, min(time.Until(m.Ended.Add(moveResultTime)), moveResultTime)); err == nil {
				// Delete the move's parameter here, because the engine can't if the move's owner was deleted.
				_, err = a.Config.Metadata.Change(ctx, topology.AppendSwapRecord(nil, m.stored, ""))
			}
		case m.stored.Owner != a.Owner: // The engine is about to end this attempt.
			<-ctx.Done()
		case !isNoted:
			isNoted, err = true, swapRecord(ctx, a, m, func(now *moveRecord) { now.Begun, now.Interrupted = true, m.Begun })
		case m.StoppedBy != "":
			m.end()
			err = m.save(ctx, a.Config.Metadata)
		default:
			err = moveBatch(ctx, a, m)
		}
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// moveBatch moves the next batch and stores the outcome. It returns an error if the batch must be
// repeated.
func moveBatch(ctx context.Context, a *link.Attempt, m *moveRecord) error {
	if m.Waiting == "" {
		a.Running(true)
	}
	part, status, err := askForBatch(ctx, a, m)
	switch {
	case err == nil:
		a.Running(true)
		a.Waiting("")
		a.Passed(part.Moved)
		return swapRecord(ctx, a, m, func(m *moveRecord) {
			m.Moved, m.WithoutQueue, m.Refused, m.Waiting = m.Moved+part.Moved, m.WithoutQueue+part.WithoutQueue, m.Refused+part.Refused, ""
			m.Full = part.Full
			if part.Next != nil {
				m.Next.After = *part.Next
			} else {
				m.StoppedBy = "" // The request to stop came too late.
				m.end()
			}
		})
	case ctx.Err() != nil:
		return err
	case slices.Contains(finalStatuses, status):
		a.Config.Logger.Warn("a move has failed", "name", a.ID.Name, "vhost", a.ID.Vhost, "queue", m.Next.Queue, "err", err)
		return swapRecord(ctx, a, m, func(m *moveRecord) {
			m.Error, m.ErrorStatus = err.Error(), status
			m.end()
		})
	}
	a.Running(true)
	a.Waiting(err.Error())
	return cmp.Or(swapRecord(ctx, a, m, func(m *moveRecord) { m.Waiting = err.Error() }), errWaits)
}

// askForBatch requests the next batch. It returns the same values as Config.MoveBatch.
func askForBatch(ctx context.Context, a *link.Attempt, m *moveRecord) (apitypes.Moved, int, error) {
	var exists bool
	a.Config.Metadata.View(func(s *topology.State) {
		q := s.Queue(a.ID.Vhost, m.Next.Queue)
		exists = q != nil && q.ID == m.QueueID
	})
	if !exists {
		return apitypes.Moved{}, http.StatusNotFound, fmt.Errorf("queue '%s' was deleted", m.Next.Queue)
	}
	if err := a.CheckOwner(ctx); err != nil {
		return apitypes.Moved{}, http.StatusUnauthorized, err
	}
	request := m.Next
	request.Full = m.Full
	return a.Config.MoveBatch(ctx, a.Owner, a.ID.Vhost, request)
}

// swapRecord stores the outcome of the batch that started from the record "before". A user may stop
// the move at the same time, so swapRecord tries until the outcome is stored. It drops the outcome if
// another broker has continued the move, or if the move's owner was deleted.
func swapRecord(ctx context.Context, a *link.Attempt, before *moveRecord, change func(*moveRecord)) error {
	for {
		m := readMove(a.Config.Metadata, a.ID.Vhost, a.ID.Name)
		if m == nil || m.HasEnded() || m.Next.After != before.Next.After || !m.Started.Equal(before.Started) || m.stored.Owner != a.Owner {
			return nil
		}
		change(m)
		if m.value() == m.stored.Value {
			return nil
		}
		if err := m.save(ctx, a.Config.Metadata); err != nil {
			return err
		}
	}
}
