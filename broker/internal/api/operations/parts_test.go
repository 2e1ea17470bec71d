package operations

import (
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// emptyBroker serves clients, and has no queues.
type emptyBroker struct{}

func (emptyBroker) Opened() error                { return nil }
func (emptyBroker) Serving() error               { return nil }
func (emptyBroker) View(f func(*topology.State)) { f(topology.New()) }

func errorOf[T any](_ T, err error) error { return err }

func TestPartsRefuseRequestsBeforeTheyHaveComponents(t *testing.T) {
	ctx := t.Context()
	s := New(Config{Name: "b1", Life: lifecycle.New(ctx)})
	for request, err := range map[string]error{
		"Drain":         s.Admin.Drain(ctx, "b2"),
		"Transfer":      s.Admin.Transfer(ctx, 1, "b2"),
		"Replace":       s.Admin.Replace(ctx, "b2"),
		"MoveMessages":  errorOf(s.Backlog.MoveMessages(ctx, backlog.Move{})),
		"StoredOffsets": errorOf(s.Offsets.StoredOffsets(ctx, nil, apitypes.QueueName{})),
	} {
		if want := s.Serving(); err == nil || err.Error() != want.Error() {
			t.Errorf("%s returned %v, want %v", request, err, want)
		}
	}
}

func TestAMissingQueueIsNotFound(t *testing.T) {
	access := &queueAccess{broker: emptyBroker{}}
	messages, offsets := Backlog{access: access}, Offsets{access: access}
	for request, err := range map[string]error{
		"MoveMessages": errorOf(messages.MoveMessages(t.Context(), backlog.Move{Vhost: "/", From: "q", To: "other"})),
		"CutStream":    offsets.CutStream(t.Context(), nil, apitypes.QueueName{Vhost: "/", Name: "q"}, "", 0, false),
	} {
		if !errors.Is(err, apitypes.ErrNotFound) {
			t.Errorf("%s returned %v, want ErrNotFound", request, err)
		}
	}
}
