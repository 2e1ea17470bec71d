package raftgroup

import (
	"errors"
	"fmt"
	"io"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

// CheckpointInfo is a checkpoint's metadata. It is zero if there is no checkpoint.
type CheckpointInfo struct {
	At entry.Position
	Head
}

// Restore opens a group's newest checkpoint and decodes its state with read. If there is no
// checkpoint, it returns fresh().
func Restore[T any](l *log.Log, g entry.GroupID, fresh func() T, read func(io.Reader) (T, error)) (T, CheckpointInfo, error) {
	at, r, err := l.OpenCheckpoint(g)
	if errors.Is(err, log.ErrNoCheckpoint) {
		return fresh(), CheckpointInfo{}, nil
	}
	var none T
	if err != nil {
		return none, CheckpointInfo{}, err
	}
	defer r.Close()
	head, in, err := ReadHead(r)
	if err != nil {
		return none, CheckpointInfo{}, fmt.Errorf("checkpoint of group %d at %v: %w", g, at, err)
	}
	state, err := read(in)
	if err != nil {
		return none, CheckpointInfo{}, fmt.Errorf("checkpoint of group %d at %v: %w", g, at, err)
	}
	return state, CheckpointInfo{At: at, Head: head}, nil
}
