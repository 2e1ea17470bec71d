package links

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/shovels"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// These limits apply to each vhost. Brokers that start moves at the same moment can exceed them by a few.
const (
	// maxRunningMoves limits the moves that have not ended. Further moves are refused.
	maxRunningMoves = 32
	// maxEndedMoves limits the records of ended moves that are kept. A new move deletes the oldest ones.
	maxEndedMoves = 64
)

// moveRecord is a move as the topology holds it. Its JSON is the value of a parameter of
// parameters.RecordComponent, and therefore a stored format: its fields must keep their JSON names.
type moveRecord struct {
	// Next is the request for the next batch. Only its field After changes.
	Next apitypes.MoveRequest `json:"next"`
	// QueueID distinguishes the source queue from a later queue of the same name, whose message ids
	// start anew.
	QueueID entry.QueueID `json:"queue_id"`
	// Begun is set before the first batch, so that a later attempt knows that it is not the first.
	Begun bool `json:"begun,omitempty"`
	apitypes.MoveProgress

	stored parameters.Parameter // the parameter that the record was read from
}

// parseMoveRecord returns nil if p holds no move.
func parseMoveRecord(p parameters.Parameter) *moveRecord {
	m := &moveRecord{stored: p}
	if json.Unmarshal([]byte(p.Value), m) != nil || m.Next.Queue == "" {
		return nil
	}
	return m
}

// moveRecords returns all moves, oldest first.
func moveRecords(s *topology.State) (records []*moveRecord) {
	for _, p := range s.Parameters().Records() {
		if m := parseMoveRecord(p); m != nil {
			records = append(records, m)
		}
	}
	base.SortStable(records, func(a, b *moveRecord) int { return a.Started.Compare(b.Started) })
	return records
}

// readMove returns nil if the move does not exist.
func readMove(metadata link.Metadata, vhost, name string) (m *moveRecord) {
	metadata.View(func(s *topology.State) { m = parseMoveRecord(s.Parameters().Record(vhost, name)) })
	return m
}

func (m *moveRecord) value() string {
	text, err := json.Marshal(m)
	if err != nil {
		panic("links: can't encode a move as JSON: " + err.Error())
	}
	return string(text)
}

func (m *moveRecord) end() { m.Ended, m.Waiting = time.Now().UTC(), "" }

func (m *moveRecord) view() apitypes.Move {
	v := apitypes.Move{
		Vhost: m.stored.Vhost, Name: m.stored.Name, Owner: users.OwnerLabel(m.stored.Owner), Queue: m.Next.Queue, To: m.Next.To, Match: m.Next.Match,
		State: apitypes.MoveRunning, MoveProgress: m.MoveProgress,
	}
	switch {
	case m.Error != "":
		v.State = apitypes.MoveFailed
	case m.HasEnded() && m.StoppedBy != "":
		v.State = apitypes.MoveStopped
	case m.HasEnded():
		v.State = apitypes.MoveFinished
	case v.Owner == "":
		v.Waiting = "the user who started the move was deleted; an administrator can start it again"
	case m.StoppedBy != "":
		v.State = apitypes.MoveStopping
	}
	return v
}

// Moves returns the moves that run or have ended recently, oldest first.
func Moves(s *topology.State) (moves []apitypes.Move) {
	for _, m := range moveRecords(s) {
		moves = append(moves, m.view())
	}
	return moves
}

// NewMove describes a move to start.
type NewMove struct {
	Vhost, Name, Owner string
	QueueID            entry.QueueID // of the source queue
	// Request selects the messages. Its field Until is the id of the last one, or "0" if there is none.
	Request apitypes.MoveRequest
}

// StartMove stores a move, which the engine of some broker then runs. If the same move exists under
// that name, StartMove returns the existing move. REQUIRES: the owner may move the messages.
func StartMove(ctx context.Context, metadata link.Metadata, n NewMove) (apitypes.Move, error) {
	if strings.HasPrefix(n.Name, shovels.PositionPrefix) {
		return apitypes.Move{}, apitypes.Invalid("the name of a move can't begin with '%s'", shovels.PositionPrefix)
	}
	if old := readMove(metadata, n.Vhost, n.Name); old != nil {
		a, b := old.Next, n.Request
		if old.stored.Owner != n.Owner || a.Queue != b.Queue || a.To != b.To || a.Match != b.Match || !slices.Equal(a.IDs, b.IDs) {
			return apitypes.Move{}, apitypes.Refused("another move has the name '%s'", n.Name)
		}
		return old.view(), nil
	}
	m := &moveRecord{Next: n.Request, QueueID: n.QueueID, MoveProgress: apitypes.MoveProgress{Started: time.Now().UTC()}}
	if m.Next.Until == "0" { // There is nothing to move. A batch with Until 0 would select messages that arrive later.
		m.end()
	}
	m.stored = parameters.Parameter{Vhost: n.Vhost, Component: parameters.RecordComponent, Name: n.Name, Owner: n.Owner, Value: m.value()}
	if problem := parameters.Check(m.stored); problem != "" {
		return apitypes.Move{}, apitypes.Invalid("the move is not valid: %s", problem)
	}
	ops, err := makeRoomForMove(metadata, n.Vhost)
	if err != nil {
		return apitypes.Move{}, err
	}
	if _, err := metadata.Change(ctx, topology.AppendPutOwnedParameter(ops, m.stored)); err != nil {
		return apitypes.Move{}, fmt.Errorf("no majority of the brokers has stored the move yet, and it may start later: %w", err)
	}
	if m = readMove(metadata, n.Vhost, n.Name); m == nil { // The vhost or the owner was deleted meanwhile.
		return apitypes.Move{}, apitypes.ErrNotFound
	}
	return m.view(), nil
}

// makeRoomForMove returns the ops that delete the records of a vhost's oldest ended moves. It returns
// apitypes.ErrRefused if too many moves run in the vhost.
func makeRoomForMove(metadata link.Metadata, vhost string) (ops []byte, err error) {
	var records []*moveRecord
	metadata.View(func(s *topology.State) { records = moveRecords(s) })
	records = slices.DeleteFunc(records, func(m *moveRecord) bool { return m.stored.Vhost != vhost })
	all := len(records)
	ended := slices.DeleteFunc(records, func(m *moveRecord) bool { return !m.HasEnded() })
	if all-len(ended) >= maxRunningMoves {
		return nil, apitypes.Refused("%d moves run in vhost '%s' already: wait for one, or stop one", all-len(ended), vhost)
	}
	base.SortStable(ended, func(a, b *moveRecord) int { return a.Ended.Compare(b.Ended) })
	for _, m := range ended[:max(len(ended)-maxEndedMoves+1, 0)] {
		ops = topology.AppendPutParameter(ops, parameters.Parameter{Vhost: vhost, Component: parameters.RecordComponent, Name: m.stored.Name})
	}
	return ops, nil
}

// StopMove makes a move end after its current batch. It does nothing if the move has already ended.
func StopMove(ctx context.Context, metadata link.Metadata, vhost, name, user string) (apitypes.Move, error) {
	for {
		m := readMove(metadata, vhost, name)
		if m == nil {
			return apitypes.Move{}, apitypes.ErrNotFound
		}
		isOwnerless := m.stored.Owner == ""
		if m.HasEnded() || (m.StoppedBy != "" && !isOwnerless) {
			return m.view(), nil
		}
		m.StoppedBy = user
		if isOwnerless { // No broker runs the move, so none would end it.
			m.end()
		}
		if err := m.save(ctx, metadata); err != nil {
			return apitypes.Move{}, err
		}
	}
}

// save stores the record, unless the stored record has changed since it was read. The result of an op
// can be lost when the leader changes, so the caller reads the record again to learn whether it was
// saved.
func (m *moveRecord) save(ctx context.Context, metadata link.Metadata) error {
	_, err := metadata.Change(ctx, topology.AppendSwapRecord(nil, m.stored, m.value()))
	if err != nil {
		return fmt.Errorf("no majority of the brokers has stored the move's state: %w", err)
	}
	return nil
}
