package log

import (
	"os"
	"reflect"
	"unsafe"

	"github.com/tidwall/wal"
)

// A tail buffer holds 1.25 segments plus tailSlack, to leave space for the record that overflows
// the segment. For a larger record the library allocates its own buffer.
const tailSlack = 256 << 10

// buffered is a *wal.Log whose newest segment is kept in a buffer that we provide and
// reuse.
//
// tidwall/wal v1.2.1 keeps the whole newest segment in memory, in a buffer that starts empty for
// each segment. Growing it allocated and copied five bytes per byte written, which took a quarter
// of a broker's CPU time. The library has no option to avoid this, so we find its buffer field by
// name and type and put our buffer there. If a version has different fields, the library uses its
// own buffer, and a test fails.
type buffered struct {
	*wal.Log
	limit    int // segment size in bytes
	segments *[]unsafe.Pointer
	offset   uintptr // of the buffer field in the library's segment struct
	file     **os.File
	buffer   []byte // tail's buffer; unused if tail is nil
	tail     unsafe.Pointer
}

// unbuffered is a *wal.Log whose fields we don't recognize.
type unbuffered struct{ *wal.Log }

func (unbuffered) tailFile() **os.File { return nil }

func (unbuffered) giveBack() {}

// bufferTail wraps l in buffered if it has the fields that we know.
func bufferTail(l *wal.Log, segmentBytes int) appender {
	fields := reflect.ValueOf(l).Elem()
	segments, file := fields.FieldByName("segments"), fields.FieldByName("sfile")
	if !segments.IsValid() || segments.Kind() != reflect.Slice || segments.Type().Elem().Kind() != reflect.Pointer ||
		!file.IsValid() || file.Type() != reflect.TypeFor[*os.File]() {
		return unbuffered{l}
	}
	ebuf, ok := segments.Type().Elem().Elem().FieldByName("ebuf")
	if !ok || ebuf.Type != reflect.TypeFor[[]byte]() {
		return unbuffered{l}
	}
	return &buffered{
		Log: l, limit: segmentBytes, offset: ebuf.Offset,
		segments: (*[]unsafe.Pointer)(unsafe.Pointer(segments.UnsafeAddr())),
		file:     (**os.File)(unsafe.Pointer(file.UnsafeAddr())),
	}
}

func (b *buffered) tailFile() **os.File { return b.file }

// giveBack releases the buffer's pages but keeps the slice, whose length the library uses as the
// segment's size. The library reads the content only in methods that we don't call.
func (b *buffered) giveBack() { discard(b.buffer[:cap(b.buffer)]) }

// WriteBatch implements appender. Only the log's writer uses the library, so that its
// fields do not change between two calls.
func (b *buffered) WriteBatch(batch *wal.Batch) error {
	b.provide()
	return b.Log.WriteBatch(batch)
}

// provide hands the buffer to a segment that has just begun. The previous segment no longer needs
// it.
func (b *buffered) provide() {
	segments := *b.segments
	tail := segments[len(segments)-1]
	if tail == b.tail {
		return
	}
	b.tail = tail
	ebuf := (*[]byte)(unsafe.Add(tail, b.offset))
	if size := b.limit + b.limit/4 + tailSlack; cap(b.buffer) < size {
		b.buffer = make([]byte, 0, size)
	}
	if len(*ebuf) <= cap(b.buffer) {
		*ebuf = append(b.buffer[:0], *ebuf...)
	}
}
