package shovels

import (
	"fmt"
	"net/http"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// keepMoving starts one move after another, until the source stays empty.
func (k *keeper) keepMoving() {
	for k.Context().Err() == nil && !(k.publishersHaveEnded() && k.hasPassedAll()) {
		k.Rest(200*time.Millisecond, 2*time.Second)
		k.move()
	}
}

// move starts a move of messages, sometimes stops it, and waits for its end. The request names the move, so a repeated
// request starts no second one.
func (k *keeper) move() {
	k.moves++
	began := k.World.Now()
	path := fmt.Sprintf("moves/%%2F/%s-%d", k.name, k.moves)
	k.askUntilAgreed(put(path, stage.Object{"queue": k.from(), "to": k.to()}))
	if k.Misbehaves(5) { // one time in 5, in the phase Stormy
		k.ask(remove(path))
	}
	var move apitypes.Move
	for k.API(http.MethodGet, path, nil, &move) != nil || !move.HasEnded() {
		if k.Context().Err() != nil {
			return
		}
		k.pause()
	}
	k.Tell("sees the move %+v", move)
	switch {
	case move.State == apitypes.MoveFailed, move.WithoutQueue+move.Refused > 0:
		k.Failf("a move has ended as %+v", move)
	case move.State == apitypes.MoveStopped:
		k.Reach(moveStopped) // Reach counts an event that the run has covered.
	default:
		k.Progress() // This records that the cluster has served the keeper.
	}
	if move.Interrupted {
		k.Reach(moveRepeated)
	}
	// The ledger lets a link reorder messages while it is in trouble. Only a fault justifies that for a move.
	if move.Interrupted && k.Faults() > 0 {
		k.record.Troubled(began)
		k.steadySince = k.World.Now()
	}
	// Tell the ledger since when the moves have had no trouble.
	k.record.Steady(k.steadySince)
}
