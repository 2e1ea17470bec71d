package log

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/tidwall/wal"
)

// A batch encoded in place equals the library's own batch, and writes the same bytes.
func TestABatchIsMadeInPlace(t *testing.T) {
	if !batchFieldsMatch {
		t.Fatal("the fields of wal.Batch have changed: records are copied twice again")
	}
	var b batch
	dir := t.TempDir()
	l, err := wal.Open(dir, &wal.Options{AllowEmpty: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	var want [][]byte
	offset := int64(0)
	for round := range 3 {
		for k, size := range []int{0, 1, 700, 5000} {
			payload := body(1, 1, uint64(k+1), size)
			r := record{kind: kindEntry, group: 1, term: uint64(round), index: uint64(k + 1), size: headerSize + int64(size)}
			r.offset = offset + int64(prefixLen(r.size))
			offset += framed(r.size)
			b.add(uint64(len(want)+1), r, payload, 1)
			alone := append(appendHeader(nil, r), payload...)
			seal(alone, 1, r.offset)
			want = append(want, alone)
		}
		if err := l.WriteBatch(&b.Batch); err != nil {
			t.Fatal(err)
		}
		b.Clear()
	}
	for k, record := range want {
		got, err := l.Read(uint64(k + 1))
		if err != nil || !bytes.Equal(got, record) {
			t.Fatalf("record %d: %d bytes, want %d: %v", k+1, len(got), len(record), err)
		}
	}
}

// Types with a different memory layout or different field names don't match.
func TestSameFields(t *testing.T) {
	for name, other := range map[string]any{
		"fewer": struct{ entries []batchEntry }{},
		"swapped": struct {
			datas   []byte
			entries []batchEntry
		}{},
		"renamed": struct {
			entries []batchEntry
			data    []byte
		}{},
		"narrower": struct {
			entries []struct {
				index uint64
				size  int32
			}
			datas []byte
		}{},
		"a list of others": struct {
			entries []batchEntry
			datas   []uint16
		}{},
	} {
		if sameFields(reflect.TypeFor[batchFields](), reflect.TypeOf(other)) {
			t.Errorf("%s: sameFields is true, want false", name)
		}
	}
}
