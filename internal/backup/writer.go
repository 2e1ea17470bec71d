package backup

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/mirrormq/mirrormq/internal/topology"
)

// Head says what a backup is of.
type Head struct {
	Created time.Time `json:"created"`
	// Version is the release that made it, and Broker the one that was asked.
	Version string `json:"version"`
	Broker  string `json:"broker"`
	// Vhost and Queue are set if it is of one alone.
	Vhost *string `json:"vhost,omitempty"`
	Queue *string `json:"queue,omitempty"`
	// Messages is how many there are in all queues, one that is in several counted for each, and
	// Bytes the size of their contents.
	Messages uint64 `json:"messages"`
	Bytes    uint64 `json:"bytes"`
	// LeftOut is how many queues of connections or of one broker's memory are not in it.
	LeftOut int `json:"left_out,omitempty"`
}

// Writer writes a backup: NewWriter, Messages as often as there are some, End or Break.
type Writer struct {
	sections sectionWriter
	counts   counts
}

// counts are the messages that went by, each counted once for each of its queues.
type counts struct{ messages, bytes uint64 }

func (c *counts) add(m *Message) {
	c.messages += uint64(len(m.Copies))
	c.bytes += uint64(len(m.Copies) * len(m.Content))
}

// NewWriter begins a backup.
func NewWriter(w io.Writer, head Head, state *topology.State) (*Writer, error) {
	text, err := json.Marshal(head)
	if err != nil {
		return nil, err
	}
	b := &Writer{sections: sectionWriter{w: w}}
	b.sections.begin()
	if err := b.sections.write(kindHead, text); err != nil {
		return nil, err
	}
	pieces := &pieceWriter{sections: &b.sections}
	if err := state.Checkpoint(pieces); err != nil {
		return nil, err
	}
	return b, pieces.flush()
}

// Messages writes encoded messages of one group, which follow those that were written of it before.
func (w *Writer) Messages(encoded []byte) error {
	var m Message
	hasBCC := false
	for rest := encoded; len(rest) > 0; {
		var err error
		if rest, err = cutMessage(rest, &m); err != nil {
			return fmt.Errorf("backup: %w", err)
		}
		hasBCC = m.CutBCC() != nil || hasBCC
		w.counts.add(&m)
	}
	if hasBCC {
		var keys []byte
		encoded, keys = splitBCC(encoded)
		if err := w.sections.write(kindBCC, keys); err != nil {
			return err
		}
	}
	return w.sections.write(kindMessages, encoded)
}

// End writes the mark without which a backup is none.
func (w *Writer) End() error {
	return w.sections.write(kindEnd, binary.AppendUvarint(binary.AppendUvarint(nil, w.counts.messages), w.counts.bytes))
}

// Break says why the backup ends here.
func (w *Writer) Break(why error) { _ = w.sections.write(kindBroken, []byte(why.Error())) }

// pieceWriter writes the topology.
type pieceWriter struct {
	sections *sectionWriter
	piece    []byte
}

func (p *pieceWriter) Write(b []byte) (int, error) {
	if p.piece = append(p.piece, b...); len(p.piece) < sectionBytes {
		return len(b), nil
	}
	return len(b), p.flush()
}

func (p *pieceWriter) flush() error {
	err := p.sections.write(kindTopology, p.piece)
	p.piece = p.piece[:0]
	return err
}
