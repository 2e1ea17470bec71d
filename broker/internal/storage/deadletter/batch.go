package deadletter

import (
	"cmp"
	"iter"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// batchBytes is the approximate total size of the messages that the worker buffers, so that it can
// handle them in the order in which they died.
const batchBytes = 4 << 20

// batch is a set of dead messages that are read together. Reading a message reads its whole log
// entry, so the batch reads the messages in log order, even if they died in another order. It
// buffers each message until the messages that died earlier have been handled.
type batch struct {
	bodies   bodyReader
	group    entry.GroupID
	messages []Message // in the order of their deaths
	size     int       // bytes of the messages
	at       int       // index of the current message
	kept     [][]byte  // encoded contents, indexed like messages; nil before readAhead
	entered  []*groupWindow
}

// batches yields each message in order, together with its batch. The yielded message is the batch's
// current message.
func batches(bodies bodyReader, group entry.GroupID, messages []Message) iter.Seq2[*batch, *Message] {
	return func(yield func(*batch, *Message) bool) {
		for rest := messages; len(rest) > 0; {
			b, n := &batch{bodies: bodies, group: group}, 0
			for ; n < len(rest) && (n == 0 || b.size+int(rest[n].Ref.Size) <= batchBytes); n++ {
				b.size += int(rest[n].Ref.Size)
			}
			b.messages, rest = rest[:n], rest[n:]
			for b.at = range b.messages {
				if !yield(b, &b.messages[b.at]) {
					return
				}
			}
		}
	}
}

// content returns the current message's content, which is valid until the next call.
func (b *batch) content() (entry.Content, error) {
	// Read the first message alone. If it can't be dead-lettered yet, reading the others would be wasted.
	if b.at == 1 && !slices.IsSortedFunc(b.messages[1:], byEntry) {
		b.readAhead()
	}
	if b.kept != nil && b.kept[b.at] != nil {
		return entry.ParseContent(b.kept[b.at])
	}
	return b.bodies.Content(b.group, b.messages[b.at].Ref)
}

func byEntry(a, b Message) int { return cmp.Compare(a.Ref.Index, b.Ref.Index) }

// readAhead buffers the current message and all later ones. It stops at the first error.
// batch.content later retries the failed read and reports the error.
func (b *batch) readAhead() {
	order := make([]int, len(b.messages)-b.at)
	for i := range order {
		order[i] = b.at + i
	}
	slices.SortFunc(order, func(i, j int) int { return byEntry(b.messages[i], b.messages[j]) })
	b.kept = make([][]byte, len(b.messages))
	buffer := make([]byte, 0, b.size)
	for _, i := range order {
		c, err := b.bodies.Content(b.group, b.messages[i].Ref)
		if err != nil {
			return
		}
		start := len(buffer)
		buffer = c.Append(buffer)
		b.kept[i] = buffer[start:]
	}
}

// enters reports whether the batch may submit to a group. That is allowed if the group's window (its
// limit of dead letters in flight) has room, or had room for an earlier message of the batch.
// REQUIRES: Worker.mu held.
func (b *batch) enters(g *groupWindow) bool {
	if slices.Contains(b.entered, g) {
		return !g.overflows()
	}
	if g.hasRoom() {
		b.entered = append(b.entered, g)
	}
	return g.hasRoom()
}
