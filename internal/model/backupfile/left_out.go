package backupfile

import (
	"encoding/binary"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// leftOutExchange marks a message without copies that stands for a damaged one.
const leftOutExchange = "damaged"

// AppendLeftOut appends a note that a queue had a message which could not be read.
func AppendLeftOut(dst []byte, copies []Copy) []byte {
	var queues []byte
	for _, c := range copies {
		queues = binary.LittleEndian.AppendUint64(queues, uint64(c.Queue))
	}
	return AppendMessage(dst, &Message{Content: entry.AppendContentHead(nil, []byte(leftOutExchange), queues, nil)})
}

// leftOutOf returns the queues of a message that AppendLeftOut wrote, and nil for any other message.
func (m *Message) leftOutOf() (queues []entry.QueueID) {
	if len(m.Copies) > 0 {
		return nil
	}
	c, err := entry.ParseContent(m.Content)
	if err != nil || string(c.Exchange) != leftOutExchange || len(c.RoutingKey)%8 != 0 {
		return nil
	}
	for id := range slices.Chunk(c.RoutingKey, 8) {
		queues = append(queues, entry.QueueID(binary.LittleEndian.Uint64(id)))
	}
	return queues
}
