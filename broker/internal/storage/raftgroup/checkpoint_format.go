package raftgroup

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/mirrormq/mirrormq/replicate"
)

// A checkpoint has the same format in the log and when sent to a mirror. It holds a head, followed by
// the state machine's own encoding:
//
//	0 | length uvarint | members | history | state …
//
// The length covers the members and the history. The history may be absent. A checkpoint with any other first byte
// has no head, and holds only the state.
const membersMark = 0

// maxHeadBytes is a sanity limit on the size of the encoded head.
const maxHeadBytes = 1 << 20

// Head is the part of a checkpoint that belongs to package replicate. Its fields may be empty.
type Head struct {
	Members replicate.Members
	History replicate.History
}

// WithHead returns a function that writes a checkpoint with this head and state.
func WithHead(head Head, state func(io.Writer) error) func(io.Writer) error {
	encoded := replicate.AppendMembers(nil, head.Members)
	if len(head.History) > 0 {
		encoded = replicate.AppendHistory(encoded, head.History)
	}
	return func(w io.Writer) error {
		prefix := binary.AppendUvarint([]byte{membersMark}, uint64(len(encoded)))
		if _, err := w.Write(append(prefix, encoded...)); err != nil {
			return err
		}
		return state(w)
	}
}

// ReadHead reads the head of a checkpoint, and returns a reader of the state that follows it.
func ReadHead(r io.Reader) (head Head, state io.Reader, err error) {
	in := bufio.NewReaderSize(r, 64<<10)
	if first, err := in.Peek(1); err != nil || first[0] != membersMark {
		return Head{}, in, nil // The state's decoder reports any error.
	}
	_, _ = in.Discard(1) // This can't fail after Peek.
	size, err := binary.ReadUvarint(in)
	if err != nil || size > maxHeadBytes {
		return Head{}, nil, fmt.Errorf("%w: %d bytes: %v", replicate.ErrMembers, size, err)
	}
	rest := make([]byte, size)
	if _, err := io.ReadFull(in, rest); err != nil {
		return Head{}, nil, fmt.Errorf("%w: %w", replicate.ErrMembers, err)
	}
	head.Members, rest, err = replicate.ParseMembers(rest)
	if err == nil && len(rest) > 0 {
		head.History, rest, err = replicate.ParseHistory(rest)
	}
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("%w: %d trailing bytes", replicate.ErrMembers, len(rest))
	}
	return head, in, err
}
