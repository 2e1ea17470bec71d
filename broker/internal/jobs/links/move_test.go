package links

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// moveTopology is a Metadata that applies ops at once.
type moveTopology struct {
	t     *testing.T
	mu    sync.Mutex
	state *topology.State
	index uint64
}

const movedQueueID = entry.QueueID(7)

func newMoveTopology(t *testing.T) *moveTopology {
	m := &moveTopology{t: t, state: topology.New()}
	ops, err := topology.AppendDeclareQueue(nil, &topology.Queue{ID: movedQueueID, Group: 1, Vhost: "/", Name: "q", Durable: true, Type: "classic"})
	if err == nil {
		_, err = m.Change(t.Context(), ops)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *moveTopology) View(f func(*topology.State)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(m.state)
}

func (m *moveTopology) Change(_ context.Context, ops []byte) ([]topology.OpResult, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.index++
	return nil, m.state.Apply(m.index, topology.AppendSubmission(topology.AppendBatch(nil, 0), 1, m.index, ops), new(topology.Effects))
}

func (m *moveTopology) start(name, until string) {
	m.t.Helper()
	move := NewMove{Vhost: "/", Name: name, Owner: users.Guest, QueueID: movedQueueID, Request: apitypes.MoveRequest{Queue: "q", Until: until}}
	if _, err := StartMove(m.t.Context(), m, move); err != nil {
		m.t.Fatal(err)
	}
}

// run makes one attempt of the move "m". The function batch answers the move's requests.
func (m *moveTopology) run(batch func(apitypes.MoveRequest) (apitypes.Moved, int, error)) error {
	config := &link.Config{Metadata: m, Logger: slog.New(slog.DiscardHandler)}
	config.MoveBatch = func(_ context.Context, _, _ string, r apitypes.MoveRequest) (apitypes.Moved, int, error) {
		return batch(r)
	}
	return runMove(m.t.Context(), &link.Attempt{ID: linkstate.LinkID{Vhost: "/", Kind: linkstate.MoveLink, Name: "m"}, Owner: users.Guest, Config: config})
}

func TestAMoveContinuesFromItsStoredPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMoveTopology(t)
		m.start("m", "30")
		var asked []string
		batch := func(r apitypes.MoveRequest) (apitypes.Moved, int, error) {
			asked = append(asked, r.After+".."+r.Until)
			switch len(asked) {
			case 1:
				return apitypes.Moved{Moved: 9, Refused: 1, Next: apitypes.OrNull("10")}, http.StatusOK, nil
			case 2:
				return apitypes.Moved{}, http.StatusServiceUnavailable, errors.New("no leader")
			}
			_, err := StopMove(t.Context(), m, "/", "m", "u") // The stop arrives during the batch.
			return apitypes.Moved{Moved: 10, Next: apitypes.OrNull("20")}, http.StatusOK, err
		}
		if err := m.run(batch); err == nil || Moves(m.state)[0].Waiting != "no leader" || Moves(m.state)[0].Interrupted {
			t.Fatalf("the first attempt returned %v and left %+v, want a move that waits for a leader", err, Moves(m.state))
		}
		ended := make(chan error)
		go func() { ended <- m.run(batch) }()
		synctest.Wait()
		var moves []apitypes.Move
		m.View(func(s *topology.State) { moves = Moves(s) })
		if got := moves[0]; got.State != apitypes.MoveStopped || got.Moved != 19 || got.Refused != 1 || got.Waiting != "" || !got.Interrupted {
			t.Errorf("the move is %+v, want it interrupted, and stopped with the counts of both batches", got)
		}
		if want := []string{"..30", "10..30", "10..30"}; !slices.Equal(asked, want) {
			t.Errorf("the batches were %q, want %q", asked, want)
		}
		begun := time.Now()
		if err := <-ended; err != nil || len(Moves(m.state)) > 0 || time.Since(begun) != moveResultTime {
			t.Errorf("after %v the attempt returned %v and left %+v, want the result deleted after %v", time.Since(begun), err, Moves(m.state), moveResultTime)
		}
	})
}

func TestAMoveWaitsIfItsOwnerIsDeletedDuringABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMoveTopology(t)
		m.start("m", "30")
		go m.run(func(apitypes.MoveRequest) (apitypes.Moved, int, error) {
			_, err := m.Change(t.Context(), topology.AppendPutParameter(nil, m.state.Parameters().Record("/", "m"))) // This clears the owner.
			return apitypes.Moved{}, http.StatusUnauthorized, errors.Join(err, errors.New("no such user"))
		})
		synctest.Wait()
		var moves []apitypes.Move
		m.View(func(s *topology.State) { moves = Moves(s) })
		if got := moves[0]; got.Owner != "" || got.HasEnded() {
			t.Errorf("the move is %+v, want it to wait for an administrator", got)
		}
	})
}

func TestNewMovesDeleteTheOldestResults(t *testing.T) {
	m := newMoveTopology(t)
	m.start("a-running-move", "1")
	for i := range maxEndedMoves + 2 {
		m.start(fmt.Sprintf("ended-%03d", i), "0")
	}
	if moves := Moves(m.state); len(moves) != maxEndedMoves+1 || moves[0].Name != "a-running-move" || moves[1].Name != "ended-002" {
		t.Errorf("%d moves are left, starting with %+v; want the running one and the newest %d", len(moves), moves[:2], maxEndedMoves)
	}
}
