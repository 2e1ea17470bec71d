package log

import (
	"reflect"
	"unsafe"

	"github.com/tidwall/wal"
)

// batch is a wal.Batch whose records are encoded in place. The library copies its input, so a
// record encoded elsewhere would be copied twice. That took a sixteenth of a broker's time in a
// cluster of three. The library has no option to avoid the copy, so batch writes directly to its
// fields. If their layout is not the one we know, batch falls back to copying.
type batch struct {
	wal.Batch
	scratch []byte // holds a record for the library to copy
}

// batchFields is the layout of wal.Batch in tidwall/wal v1.2.1.
type batchFields struct {
	entries []batchEntry
	datas   []byte
}

type batchEntry struct {
	index uint64
	size  int
}

var batchFieldsMatch = sameFields(reflect.TypeFor[wal.Batch](), reflect.TypeFor[batchFields]())

// sameFields reports whether two types have the same memory layout, field by field.
func sameFields(a, b reflect.Type) bool {
	if a.Kind() != b.Kind() || a.Size() != b.Size() {
		return false
	}
	switch a.Kind() {
	case reflect.Slice:
		return sameFields(a.Elem(), b.Elem())
	case reflect.Struct:
		if a.NumField() != b.NumField() {
			return false
		}
		for k := range a.NumField() {
			f, g := a.Field(k), b.Field(k)
			if f.Name != g.Name || f.Offset != g.Offset || !sameFields(f.Type, g.Type) {
				return false
			}
		}
	}
	return true
}

// add appends a record and its payload, checksummed for r.offset in the segment that begins at
// sequence first. O(bytes).
func (b *batch) add(sequence uint64, r record, payload []byte, first uint64) {
	if !batchFieldsMatch {
		b.scratch = append(appendHeader(b.scratch[:0], r), payload...)
		seal(b.scratch, first, r.offset)
		b.Write(sequence, b.scratch)
		return
	}
	fields := (*batchFields)(unsafe.Pointer(&b.Batch))
	begins := len(fields.datas)
	fields.datas = append(appendHeader(fields.datas, r), payload...)
	seal(fields.datas[begins:], first, r.offset)
	fields.entries = append(fields.entries, batchEntry{sequence, len(fields.datas) - begins})
}
