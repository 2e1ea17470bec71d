package backupfile

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Reader reads a backup. It checks each part before returning that part.
type Reader struct {
	Head      Head
	Topology  *topology.State
	MQTTState map[string]MQTTState // by vhost

	sections sectionReader
	rest     []byte // unread messages of the current section
	hidden   hidden // the unread messages' hidden parts: BCC keys and AMQP 1.0 data, from sections of their own
	atStream bool   // the sections of stream queues, which precede all messages, have not ended yet
	stream   []byte // a stream's section that was read, but that NextStreamPart has yet to return
	counts   counts // the messages and bytes so far, to compare with the end section
	err      error  // once set, Next keeps returning this error
}

// NewReader reads a backup up to its first message.
//
// Errors: ErrNoBackup, errNewer, ErrDamaged, ErrCut, ErrBroken, or an error from r.
func NewReader(r io.Reader) (*Reader, error) {
	b := &Reader{sections: sectionReader{r: r}, MQTTState: make(map[string]MQTTState)}
	if err := b.sections.begin(); err != nil {
		return nil, err
	}
	k, payload, err := b.next()
	if err != nil {
		return nil, err
	}
	if k != kindHead || json.Unmarshal(payload, &b.Head) != nil {
		return nil, b.sections.damaged(0, "it has no head")
	}
	var state bytes.Buffer
	for {
		if k, payload, err = b.next(); err != nil {
			return nil, err
		}
		if k != kindTopology {
			break
		}
		state.Write(payload)
	}
	if b.Topology, err = topology.Restore(&state); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	// The loop has read one section beyond the topology. Keep it for NextStreamPart or Next.
	b.keepSection(k, payload)
	return b, nil
}

// Read returns the number of bytes read so far. Unlike the method of an io.Reader, it reads nothing.
func (r *Reader) Read() int64 { return r.sections.at }

// Next reads the next message into m, which is valid until the next call. It returns io.EOF after
// verifying the end mark. Other errors are the same as for NewReader.
func (r *Reader) Next(m *Message) error {
	for len(r.rest) == 0 {
		if r.err != nil {
			return r.err
		}
		k, payload, err := r.next()
		r.err = err
		if err == nil {
			r.take(k, payload)
		}
	}
	var err error
	if r.rest, err = cutMessage(r.rest, m); err == nil {
		// The writer counted each message without its hidden parts, so count it before join puts them back.
		r.counts.add(m)
		err = r.hidden.join(m)
	}
	if err != nil {
		r.err = r.sections.damaged(r.sections.at, "preceded by "+err.Error())
		return r.err
	}
	return nil
}

// next returns the next required section. It skips optional sections, whose kind is kindsToSkip or
// above, but stores any hidden parts and MQTT's state that they contain.
func (r *Reader) next() (k kind, payload []byte, err error) {
	k, payload, err = r.sections.next()
	for err == nil && k >= kindsToSkip {
		switch k {
		case kindBCC, kindAMQP10:
			r.hidden[slices.Index(hiddenKinds[:], k)] = bytes.Clone(payload)
		case kindMQTT:
			if err := r.takeMQTTState(payload); err != nil {
				return 0, nil, err
			}
		}
		k, payload, err = r.sections.next()
	}
	if err == nil && k == kindBroken {
		err = fmt.Errorf("%w: %s", ErrBroken, payload)
	}
	return k, payload, err
}

// take processes a section of messages, or the end section.
func (r *Reader) take(k kind, payload []byte) {
	switch k {
	case kindMessages:
		r.rest = payload
	case kindEnd:
		r.err = r.end(payload)
	default:
		r.err = r.sections.damaged(r.sections.at, fmt.Sprintf("preceded by an unexpected section of kind %d", k))
	}
}

// end compares the totals in the end section with the messages that were read. It returns io.EOF if they agree and
// no bytes follow.
func (r *Reader) end(payload []byte) error {
	messages, n := binary.Uvarint(payload)
	size, _ := binary.Uvarint(payload[max(n, 0):]) // n is negative if the first number overflows.
	if written := (counts{messages, size}); written != r.counts {
		return r.sections.damaged(r.sections.at, fmt.Sprintf("%d messages were written, but %d were found", messages, r.counts.messages))
	}
	if err := r.sections.atEnd(); err != nil {
		return err
	}
	return io.EOF
}

// IsFault reports whether err means that the input is not a complete, readable backup.
func IsFault(err error) bool {
	for _, fault := range []error{ErrNoBackup, errNewer, ErrDamaged, ErrCut, ErrBroken} {
		if errors.Is(err, fault) {
			return true
		}
	}
	return false
}
