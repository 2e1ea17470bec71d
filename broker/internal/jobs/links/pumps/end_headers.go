package pumps

import (
	"crypto/rand"
	"encoding/binary"
	"io"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// amqp091-go closes the connection when a message has a header that the library can't decode. One such
// message would stop a link for good. So an End wraps these headers into a byte array as they arrive,
// and unwraps them as they leave. The library refuses the field type L, which some clients use for
// 64-bit integers. It also limits the depth and the number of fields of tables and arrays.
const (
	maxLibraryDepth  = 30
	maxLibraryFields = 8000

	frameHead = 7 // type, channel and size
	// contentHead is the frame's head, followed by the class, the weight and the size of the body.
	contentHead = frameHead + 12
	// maxHeaderFrame exceeds any broker's maximum frame size. The library itself refuses larger frames.
	maxHeaderFrame = 16 << 20
)

// wrappedHeader holds the encoded entries of the wrapped headers. The name is random and never leaves
// this process, so a publisher can't use it to slip bytes into a link's frames.
var wrappedHeader = rand.Text()

// unreadableHeaders replaces a table that the library would refuse even after wrapping. The pump never
// publishes a message with this table.
func unreadableHeaders(amqp.RawTable) []byte {
	return append(append([]byte{byte(len(wrappedHeader))}, wrappedHeader...), 't', 1)
}

// headerWrapper is a socket for amqp091-go.
type headerWrapper struct {
	*socket
	// frameMax is the library's limit on the frame size, or 0. A broker exceeds this limit when it adds a
	// header to a frame that is already full.
	frameMax atomic.Int64

	// The library's reader owns these fields.
	frame   []byte // the current frame's head, or a whole content header
	unread  []byte // the rest of the frame, which the library has not read yet
	payload int    // bytes of the current frame that are still in the socket

	// The library writes under a lock of its own, which guards these fields.
	greeted   bool   // whether the protocol header has been written
	partial   []byte // the start of a frame's head, or of a content header
	unwritten int    // bytes of the current frame that pass unchanged
}

// frameSize returns the size of the frame with the given head, and whether the frame is a content header.
func frameSize(head []byte) (size int, isHeader bool) {
	size = frameHead + int(min(binary.BigEndian.Uint32(head[3:]), 1<<30)) + 1
	return size, head[0] == amqp.FrameHeader && size > contentHead && size <= maxHeaderFrame
}

// Read implements io.Reader.
func (w *headerWrapper) Read(p []byte) (n int, err error) {
	if len(w.unread) == 0 && w.payload == 0 {
		if err := w.readFrame(); err != nil {
			return 0, err
		}
	}
	if len(w.unread) > 0 {
		n = copy(p, w.unread)
		w.unread = w.unread[n:]
		return n, nil
	}
	n, err = w.socket.Read(p[:min(len(p), w.payload)])
	w.payload -= n
	return n, err
}

// readFrame runs on a goroutine of the library, so it turns its own panic into an error.
func (w *headerWrapper) readFrame() (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = link.PanicError(value)
		}
	}()
	w.frame = append(w.frame[:0], make([]byte, frameHead)...)
	if _, err := io.ReadFull(w.socket, w.frame); err != nil {
		return err
	}
	size, isHeader := frameSize(w.frame)
	if !isHeader {
		w.unread, w.payload = w.frame, size-frameHead
		return nil
	}
	w.frame = append(w.frame, make([]byte, size-frameHead)...)
	if _, err := io.ReadFull(w.socket, w.frame[frameHead:]); err != nil {
		return err
	}
	w.unread = changeHeaders(w.frame, wrapHeaders)
	if limit := w.frameMax.Load(); limit > 0 && int64(len(w.unread)) > limit {
		w.unread = changeHeaders(w.frame, unreadableHeaders)
	}
	return nil
}

// Write implements io.Writer. A call may hold any part of the stream of frames.
func (w *headerWrapper) Write(p []byte) (int, error) {
	if !w.greeted {
		w.greeted, w.unwritten = true, len("AMQP0091")
	}
	if w.sortsBindings.Load() && w.unwritten == 0 && len(w.partial) == 0 {
		p = withSortedArguments(p)
	}
	err := w.batch(func() error {
		for rest := p; len(rest) > 0; {
			var ready []byte
			ready, rest = w.advance(rest)
			if _, err := w.socket.Write(ready); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// advance consumes the start of p, and returns the bytes that are ready for the socket.
func (w *headerWrapper) advance(p []byte) (ready, rest []byte) {
	if n := min(w.unwritten, len(p)); n > 0 {
		w.unwritten -= n
		return p[:n], p[n:]
	}
	size, isHeader := frameHead, false
	if len(w.partial) >= frameHead {
		size, _ = frameSize(w.partial)
	}
	n := min(size-len(w.partial), len(p))
	if w.partial = append(w.partial, p[:n]...); len(w.partial) < size {
		return nil, p[n:]
	}
	switch size, isHeader = frameSize(w.partial); {
	case !isHeader:
		ready, w.unwritten = w.partial, size-frameHead
	case len(w.partial) < size:
		return nil, p[n:]
	default:
		ready = changeHeaders(w.partial, unwrapHeaders)
	}
	w.partial = w.partial[:0]
	return ready, p[n:]
}

// changeHeaders returns a content header frame whose table is replaced by the result of the given
// function. If the function returns nil, changeHeaders returns the frame unchanged.
func changeHeaders(frame []byte, change func(amqp.RawTable) []byte) []byte {
	old, ok := amqp.RawProperties(frame[contentHead:]).Headers()
	if !ok || len(old) == 0 {
		return frame
	}
	table := change(old)
	if table == nil {
		return frame
	}
	start := contentHead + 2
	for _, flag := range []uint16{amqp.FlagContentType, amqp.FlagContentEncoding} {
		if amqp.RawProperties(frame[contentHead:]).Flags()&flag != 0 {
			start += 1 + int(frame[start])
		}
	}
	changed := binary.BigEndian.AppendUint32(append([]byte(nil), frame[:start]...), uint32(len(table)))
	changed = append(append(changed, table...), frame[start+4+len(old):]...)
	binary.BigEndian.PutUint32(changed[3:], uint32(len(changed)-frameHead-1))
	return changed
}

// wrapHeaders returns nil if the library can decode the table. Headers that the broker or the link
// interprets are never wrapped merely because the table is long.
func wrapHeaders(table amqp.RawTable) []byte {
	if libraryDecodes(amqp.RawField{Type: 'F', Bytes: table}, 0) {
		return nil
	}
	var kept, wrapped []byte
	for count := 0; len(table) > 0; count++ {
		name, field, rest, ok := table.Cut()
		if !ok {
			return unreadableHeaders(nil)
		}
		encoded := table[:len(table)-len(rest)]
		interpreted := string(name) == "CC" || (len(name) > 2 && string(name[:2]) == "x-")
		table = rest
		if libraryDecodes(field, 1) && (count < maxLibraryFields/2 || interpreted) {
			kept = append(kept, encoded...)
		} else {
			wrapped = append(wrapped, encoded...)
		}
	}
	if !libraryDecodes(amqp.RawField{Type: 'F', Bytes: kept}, 0) {
		return unreadableHeaders(nil)
	}
	kept = append(append(append(kept, byte(len(wrappedHeader))), wrappedHeader...), 'x')
	return append(binary.BigEndian.AppendUint32(kept, uint32(len(wrapped))), wrapped...)
}

// unwrapHeaders returns nil if the table has no wrapped headers. It drops a wrapped header if the link
// has set a header of the same name, or if the destination would act on that header, as it does on CC.
func unwrapHeaders(table amqp.RawTable) []byte {
	wrapped, ok := table.Lookup(wrappedHeader)
	if !ok {
		return nil
	}
	skip := map[string]bool{wrappedHeader: true}
	unwrapped := []byte{}
	for i, entries := range []amqp.RawTable{table, wrapped.Bytes} {
		for len(entries) > 0 {
			name, _, rest, _ := entries.Cut()
			if !skip[string(name)] {
				unwrapped = append(unwrapped, entries[:len(entries)-len(rest)]...)
			}
			entries = rest
			if i == 0 {
				skip[string(name)] = true
			}
		}
		for _, name := range []string{producerHeader, sequenceHeader, entry.ChecksumHeader, ackQuorumHeader, "CC"} {
			skip[name] = true
		}
	}
	return unwrapped
}

func libraryDecodes(field amqp.RawField, depth int) bool {
	if field.Type != 'F' && field.Type != 'A' {
		return field.Type != 'L'
	}
	if depth > maxLibraryDepth {
		return false
	}
	for rest, count := field.Bytes, 0; len(rest) > 0; count++ {
		var inner amqp.RawField
		var ok bool
		if field.Type == 'F' {
			_, inner, rest, ok = amqp.RawTable(rest).Cut()
		} else {
			inner, rest, ok = amqp.CutField(rest)
		}
		if !ok || count == maxLibraryFields || !libraryDecodes(inner, depth+1) {
			return false
		}
	}
	return true
}
