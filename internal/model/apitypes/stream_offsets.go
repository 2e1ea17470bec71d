package apitypes

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// StoredOffsets lists the offsets that a stream stores for named readers, and the sequence numbers that it stores
// for named producers. Both lists are sorted by name.
type StoredOffsets struct {
	StreamID  string           `json:"stream_id"` // changes if the stream is deleted and declared again
	First     uint64           `json:"first_offset"`
	Next      uint64           `json:"next_offset"`
	Offsets   []StoredOffset   `json:"offsets"`
	Producers []StoredSequence `json:"producers"`
	// Jumps holds the offsets that no message has. Only the broker knows it.
	Jumps chunks.Jumps `json:"-"`
}

// StoredOffset is the place of a named reader, which need not be connected.
type StoredOffset struct {
	Name   string `json:"name"`
	Offset int64  `json:"offset"` // of the last handled message; -1 before the stream's very first one
	Lag    uint64 `json:"lag"`    // the later messages that the stream has
	Missed uint64 `json:"missed"` // the later messages that the stream has removed
	// BeyondEnd is set if the stream has not reached the offset. Lag then means nothing.
	BeyondEnd bool `json:"beyond_end,omitempty"`
}

// Describe describes a reader's stored offset in this stream.
func (s *StoredOffsets) Describe(name string, offset uint64) StoredOffset {
	// The reader wants the message after its offset. The offset -1 arrives as the highest uint64, so that offset+1
	// is 0.
	wanted := min(offset+1, s.Next)
	available := max(wanted, s.First) // the first message that the reader can still get
	return StoredOffset{
		Name: name, Offset: int64(offset), BeyondEnd: offset+1 > s.Next,
		Lag: s.Jumps.Messages(available, s.Next), Missed: s.Jumps.Messages(wanted, available),
	}
}

// StoredSequence is the highest publishing id that a named producer has sent over the stream protocol.
type StoredSequence struct {
	Name     string `json:"name"`
	Sequence uint64 `json:"sequence"`
}

// OffsetRequest names an offset to store, or the first offset to keep when a stream's oldest messages are removed
// (a cut).
type OffsetRequest struct {
	Offset *int64 `json:"offset"`
	// A request that stores a reader's offset may give Time instead of Offset. The reader then continues with the
	// first message that is not older than Time.
	Time time.Time `json:"time,omitzero"`
	// StreamID, if set, comes from an earlier answer. The request is then refused if the stream has been deleted
	// and declared again since.
	StreamID string `json:"stream_id,omitempty"`
}

// StreamCut describes the removal of a stream's oldest messages, or its preview.
type StreamCut struct {
	StreamID string      `json:"stream_id"`    // changes if the stream is deleted and declared again
	First    uint64      `json:"first_offset"` // after the cut
	Messages uint64      `json:"messages"`
	Readers  []CutReader `json:"readers"`
	// Unanswered names the brokers whose connected readers are missing from the list.
	Unanswered []string `json:"unanswered,omitempty"`
}

// CutReader is a reader that has not read all messages that a StreamCut removes. Loses counts the unread ones.
type CutReader struct {
	Name       string `json:"name"`
	Connection string `json:"connection,omitempty"` // "" if the reader is known only by its stored offset
	Loses      uint64 `json:"loses"`
}
