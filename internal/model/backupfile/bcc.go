package backupfile

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// BCC keys are kept in a section of their own, which MirrorMQ 0.2.0 skips. If the keys stayed in the
// messages' contents, that version would restore them and send them to consumers.

// CutBCC removes the BCC keys from the message's content, and returns them.
func (m *Message) CutBCC() (keys entry.Keys) {
	c, err := entry.ParseContent(m.Content)
	if err != nil || len(c.BCC) == 0 {
		return nil
	}
	keys, c.BCC = c.BCC, nil
	m.Content = c.Append(nil)
	return keys
}

// splitBCC returns the encoded messages without their BCC keys, and a section that holds those keys.
// REQUIRES: the messages are well formed, so that cutMessage can decode them.
func splitBCC(encoded []byte) (messages, section []byte) {
	var m Message
	for len(encoded) > 0 {
		encoded, _ = cutMessage(encoded, &m)
		keys := m.CutBCC()
		section = append(binary.AppendUvarint(section, uint64(len(keys))), keys...)
		messages = AppendMessage(messages, &m)
	}
	return messages, section
}

// joinBCC restores m's BCC keys from the start of a BCC section, and returns the rest of the section.
func joinBCC(section []byte, m *Message) (rest []byte, err error) {
	if len(section) == 0 {
		return nil, nil
	}
	size, w := binary.Uvarint(section)
	if w <= 0 || size > uint64(len(section)-w) {
		return nil, errMessage
	}
	if section = section[w:]; size > 0 {
		c, err := entry.ParseContent(m.Content)
		if err != nil {
			return nil, errMessage
		}
		c.BCC = section[:size]
		m.Content = c.Append(nil)
	}
	return section[size:], nil
}
