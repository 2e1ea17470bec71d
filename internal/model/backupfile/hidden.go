package backupfile

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Two parts of a message's content are hidden from consumers: its BCC keys, and the data that only AMQP 1.0 has
// (Content.Sections, which has nothing to do with a backup's sections). If these parts stayed in the content, an
// older release would restore them and send them to consumers. So each part goes into an optional section of the
// backup, which older releases skip.

// hidden holds the BCC keys and the AMQP 1.0 data. A variable named "parts" holds them for one
// message. A variable named "sections" holds them for a series of messages, each part preceded by its length.
type hidden [len(hiddenKinds)][]byte

// These are the indexes of hidden and hiddenKinds.
const (
	bccPart = iota
	amqp10Part
)

var hiddenKinds = [...]kind{kindBCC, kindAMQP10}

// cutHidden removes the hidden parts from the message's content, and returns them. The second result says whether
// the content has changed. Two more fields are removed from the content:
//   - Origin identifies a message across a relocation, which a restored message doesn't need.
//   - IsInherited says that the message may have been delivered before a takeover. The redelivered flag replaces it.
func (m *Message) cutHidden() (parts hidden, changed bool) {
	c, err := entry.ParseContent(m.Content)
	if err != nil {
		return parts, false // A content that can't be parsed stays as it is.
	}
	if len(c.BCC)+len(c.Sections) == 0 && c.Origin == (entry.Origin{}) && !c.IsInherited {
		return parts, false
	}
	if c.IsInherited {
		m.MarkRedelivered()
		c.IsInherited = false
	}
	parts = hidden{c.BCC, c.Sections}
	c.BCC, c.Sections = nil, nil
	m.Content = c.Append(nil) // Append never encodes Origin.
	return parts, true
}

// splitHidden returns the encoded messages without their hidden parts, and the sections that hold those parts.
// A section is nil if no message has its part. REQUIRES: cutMessage can decode the messages.
func splitHidden(encoded []byte) (messages []byte, sections hidden) {
	var m Message
	var isUsed [len(hiddenKinds)]bool
	for len(encoded) > 0 {
		encoded, _ = cutMessage(encoded, &m)
		parts, _ := m.cutHidden()
		for i, part := range parts {
			// A section needs an item for every message, even if the part is empty.
			sections[i] = append(binary.AppendUvarint(sections[i], uint64(len(part))), part...)
			if len(part) > 0 {
				isUsed[i] = true
			}
		}
		messages = AppendMessage(messages, &m)
	}
	for i := range sections {
		if !isUsed[i] {
			sections[i] = nil
		}
	}
	return messages, sections
}

// join takes m's hidden parts off the start of the sections, and puts them back into m.
func (sections *hidden) join(m *Message) error {
	var parts hidden
	for i, section := range sections {
		if len(section) == 0 {
			continue
		}
		size, w := binary.Uvarint(section)
		if w <= 0 || size > uint64(len(section)-w) {
			return errMessage
		}
		parts[i], sections[i] = section[w:][:size], section[w:][size:]
	}
	if len(parts[bccPart])+len(parts[amqp10Part]) == 0 {
		return nil
	}
	c, err := entry.ParseContent(m.Content)
	if err != nil {
		return errMessage
	}
	c.BCC, c.Sections = parts[bccPart], parts[amqp10Part]
	m.Content = c.Append(nil)
	return nil
}
