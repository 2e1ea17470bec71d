package migration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A note is a text of any length that a migration keeps for its later attempts. It is stored in
// pieces, which one commit writes together. Notes are erased when the migration ends.

const (
	notePrefix = "note/"
	// notePiece is the size of a piece in bytes, which is the limit of a parameter's value.
	notePiece = 64 << 10
)

var errReplaced = errors.New("the migration has ended")

func pieceName(note string, i int) string { return fmt.Sprintf("%s%s/%d", notePrefix, note, i) }

// note returns the text that saveNote has stored under a name, or "".
func (s *session) note(name string) string { return readNote(s.attempt.Config.Metadata, name) }

// saveNote stores a text in one commit. An empty text deletes the note.
func (s *session) saveNote(ctx context.Context, name, text string) error {
	if s.note(name) == text {
		return nil
	}
	return putValues(ctx, s.counts.metadata, s.counts.fence, notePieces(name, text))
}

func readNote(metadata link.Metadata, name string) string {
	var text []byte
	metadata.View(func(s *topology.State) {
		for i := 0; s.Migration().Value(pieceName(name, i)) != ""; i++ {
			text = append(text, s.Migration().Value(pieceName(name, i))...)
		}
	})
	return string(text)
}

// notePieces returns the values that store a note. The last value is empty, and ends the note.
func notePieces(name, text string) map[string]string {
	values := make(map[string]string)
	for piece := range slices.Chunk([]byte(text), notePiece) {
		values[pieceName(name, len(values))] = string(piece)
	}
	values[pieceName(name, len(values))] = ""
	return values
}

// putValues stores values by name in one commit.
func putValues(ctx context.Context, metadata link.Metadata, fence migrationstate.Fence, values map[string]string) error {
	if len(values) == 0 {
		return nil
	}
	if err := commit(ctx, metadata, appendValues(nil, fence, values)); err != nil {
		return err
	}
	var current migrationstate.Fence
	metadata.View(func(s *topology.State) { current = s.Migration().Fence() })
	if current != fence {
		return errReplaced
	}
	return nil
}

func appendValues(ops []byte, fence migrationstate.Fence, values map[string]string) []byte {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		ops = topology.AppendPutMigrationValue(ops, fence, name, values[name])
	}
	return ops
}

func encode(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(fmt.Sprintf("migration: can't encode %T as JSON", value))
	}
	return string(text)
}
