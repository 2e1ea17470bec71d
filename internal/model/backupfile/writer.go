package backupfile

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Head describes a backup.
type Head struct {
	Created time.Time `json:"created"`
	// Version and Broker are the release and name of the broker that made the backup.
	Version string `json:"version"`
	Broker  string `json:"broker"`
	// ClusterName is the name of that broker's cluster. Releases before 0.8.0 don't write it.
	ClusterName string `json:"cluster_name,omitempty"`
	// Vhost and Queue are set if the backup covers only one vhost or queue.
	Vhost *string `json:"vhost,omitempty"`
	Queue *string `json:"queue,omitempty"`
	// WholeCluster is set if the backup covers all vhosts and all users, even if there are no users. A salvage lacks
	// it, although it names no vhost. Releases before 0.7.0 don't write it, but their clusters always have a user.
	WholeCluster bool `json:"whole_cluster,omitempty"`
	// Messages is the total number of messages, and Head.Bytes is the size of their contents. A message
	// counts once for each queue that holds it.
	Messages uint64 `json:"messages"`
	Bytes    uint64 `json:"bytes"`
	// Delayed is how many of those messages have a due time. Head.Returned is how many carry a count of all their
	// requeues (Copy.Acquired). Both kinds of messages need format version 2.
	Delayed  uint64 `json:"delayed,omitempty"`
	Returned uint64 `json:"returned,omitempty"`
	// LeftOut is the number of queues that the backup omits: exclusive and other in-memory queues.
	LeftOut int `json:"left_out,omitempty"`
	// MQTTLimits are the limits on the memory of MQTT's state at the broker that made the backup. Releases before
	// 0.5.0 don't write them.
	MQTTLimits mqttstate.Limits `json:"mqtt_limits,omitzero"`
	// SetAside lists the earlier losses that the brokers still named, as far as they may have hit the backup's queues.
	SetAside []apitypes.SetAside `json:"set_aside,omitempty"`
}

// version returns the oldest format version that can hold the backup. An older release must refuse a
// backup with delayed messages, because that release would deliver them early. It must
// also refuse a backup with a stream, even an empty one.
func (h *Head) version(state *topology.State) byte {
	if slices.ContainsFunc(state.Registry().Unsorted(), (*topology.Queue).IsStream) {
		return backupVersion
	}
	if h.Delayed > 0 || h.Returned > 0 {
		return 2
	}
	return 1
}

// Writer writes a backup. Call NewWriter, then MQTTState, then the method Messages any number of times, and
// finally either End or Break.
type Writer struct {
	sections sectionWriter
	counts   counts
}

// counts holds the totals of the messages written or read. A message counts once for each of its queues.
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
	b.sections.begin(head.version(state))
	if err := b.sections.write(kindHead, text); err != nil {
		return nil, err
	}
	pieces := &pieceWriter{sections: &b.sections, kind: kindTopology}
	if err := state.Checkpoint(pieces); err != nil {
		return nil, err
	}
	return b, pieces.flush()
}

// Messages writes the next encoded messages of one group, or a part of a stream. The parts of all streams
// must come before the first message.
func (w *Writer) Messages(encoded []byte) error {
	if IsStreamPart(encoded) {
		return w.sections.write(kindStream, encoded[len(streamMark):])
	}
	var m Message
	// The hidden parts of messages, BCC keys and AMQP 1.0 data, go into sections of their own, before the messages.
	// This loop only validates the messages, and counts them without those parts: cutHidden changes m, but not the
	// encoded bytes. If it has changed any message, splitHidden encodes all of them again.
	needsRewrite := false
	for rest := encoded; len(rest) > 0; {
		var err error
		if rest, err = cutMessage(rest, &m); err != nil {
			return fmt.Errorf("backup: %w", err)
		}
		_, changed := m.cutHidden()
		needsRewrite = needsRewrite || changed
		w.counts.add(&m)
	}
	var parts hidden
	if needsRewrite {
		encoded, parts = splitHidden(encoded)
	}
	for i, payload := range parts {
		if payload == nil {
			continue
		}
		if err := w.sections.write(hiddenKinds[i], payload); err != nil {
			return err
		}
	}
	return w.sections.write(kindMessages, encoded)
}

// End writes the end mark. A backup without it is invalid.
func (w *Writer) End() error {
	return w.sections.write(kindEnd, binary.AppendUvarint(binary.AppendUvarint(nil, w.counts.messages), w.counts.bytes))
}

// Break ends the backup as failed and records the reason.
func (w *Writer) Break(why error) { _ = w.sections.write(kindBroken, []byte(why.Error())) }

// pieceWriter collects bytes into sections of one kind. It never splits the bytes of one Write.
type pieceWriter struct {
	sections *sectionWriter
	kind     kind
	piece    []byte
}

func (p *pieceWriter) Write(b []byte) (int, error) {
	p.piece = append(p.piece, b...)
	if len(p.piece) < sectionBytes {
		return len(b), nil
	}
	return len(b), p.flush()
}

func (p *pieceWriter) flush() error {
	err := p.sections.write(p.kind, p.piece)
	p.piece = p.piece[:0]
	return err
}
