package raftgroup

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/mirrormq/mirrormq/replicate"
)

// A checkpoint has the same format in the log and when sent to a mirror. It holds the group's
// members at the checkpoint's position, followed by the state machine's own encoding:
//
//	0 | length uvarint | members | state …
//
// A checkpoint with any other first byte is from an earlier version, and holds only the state.
const membersMark = 0

// maxMembersBytes is a sanity limit on the size of the encoded members.
const maxMembersBytes = 1 << 20

// WithMembers returns a function that writes a checkpoint with these members and state.
func WithMembers(members replicate.Members, state func(io.Writer) error) func(io.Writer) error {
	encoded := replicate.AppendMembers(nil, members)
	return func(w io.Writer) error {
		head := binary.AppendUvarint([]byte{membersMark}, uint64(len(encoded)))
		if _, err := w.Write(append(head, encoded...)); err != nil {
			return err
		}
		return state(w)
	}
}

// ReadMembers reads the members at the beginning of a checkpoint, and returns a reader of the state
// that follows them. The members are empty if the checkpoint has none.
func ReadMembers(r io.Reader) (replicate.Members, io.Reader, error) {
	in := bufio.NewReaderSize(r, 64<<10)
	if first, err := in.Peek(1); err != nil || first[0] != membersMark {
		return replicate.Members{}, in, nil // The state's decoder reports any error.
	}
	_, _ = in.Discard(1) // This can't fail after Peek.
	size, err := binary.ReadUvarint(in)
	if err != nil || size > maxMembersBytes {
		return replicate.Members{}, nil, fmt.Errorf("%w: %d bytes: %v", replicate.ErrMembers, size, err)
	}
	encoded := make([]byte, size)
	if _, err := io.ReadFull(in, encoded); err != nil {
		return replicate.Members{}, nil, fmt.Errorf("%w: %w", replicate.ErrMembers, err)
	}
	members, rest, err := replicate.ParseMembers(encoded)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("%w: %d trailing bytes", replicate.ErrMembers, len(rest))
	}
	return members, in, err
}
