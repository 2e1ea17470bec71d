package chunks

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

func message(body string) Entry {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

func compressor(kind byte, to io.Writer) io.WriteCloser {
	switch kind {
	case gzipped:
		return gzip.NewWriter(to)
	case framedSnappy:
		return s2.NewWriter(to, s2.WriterSnappyCompat())
	case framedLZ4:
		return lz4.NewWriter(to)
	case zstandard:
		w, _ := zstd.NewWriter(to, zstd.WithEncoderLevel(zstd.SpeedFastest))
		return w
	}
	return nil
}

func batch(compression byte, bodies ...string) Entry {
	var plain []byte
	for _, body := range bodies {
		plain = append(plain, message(body)...)
	}
	packed := plain
	var b bytes.Buffer
	if w := compressor(compression, &b); w != nil {
		_, _ = w.Write(plain)
		_ = w.Close()
		packed = b.Bytes()
	}
	e := binary.BigEndian.AppendUint16([]byte{batchFlag | compression<<4}, uint16(len(bodies)))
	e = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(e, uint32(len(plain))), uint32(len(packed)))
	return append(e, packed...)
}

func sample() Chunk {
	var b Builder
	b.Add(message("a"), nil, 4)
	b.Add(batch(uncompressed, "b", "c"), Value("red"), 4)
	b.AddMessage(func(dst []byte) ([]byte, Value) { return append(dst, "de"...), Value{} }, 4)
	return b.Seal(7, 1000)
}

// Files and clients rely on these bytes. Never change them.
func TestAChunkKeepsItsBytes(t *testing.T) {
	const want = "500000030000000400000000000003e817f5ea1e9cc0eb9000000000000000078df4a6fe000000200000000400000000" +
		"0000000161" + "8000020000000a0000000a00000001620000000163" + "000000026465" + "03020c00"
	dirty := Chunk(bytes.Repeat([]byte{0xff}, 200))
	dirty.Recycle()
	c := sample()
	if got := fmt.Sprintf("%x", []byte(c)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if c.First() != 7 || c.Next() != 11 || c.Time() != 1000 || len(c.Delivered()) != len(c)-4 {
		t.Errorf("got the offsets %d…%d, the time %d and %d of %d bytes to deliver; want 7…11, 1000 and all but the filter", c.First(), c.Next(), c.Time(), len(c.Delivered()), len(c))
	}
}

func TestEveryFlippedBitAndEveryCutIsFound(t *testing.T) {
	c := sample()
	two := slices.Concat(c, c)
	if got, rest, err := Cut(two); err != nil || !bytes.Equal(got, c) || !bytes.Equal(rest, c) {
		t.Fatalf("got %x, %x and %v, want the chunk twice", got, rest, err)
	}
	for bit := range 8 * len(c) {
		two[bit/8] ^= 1 << (bit % 8)
		if _, _, err := Cut(two); !errors.Is(err, ErrChecksum) {
			t.Errorf("got %v with bit %d flipped, want ErrChecksum", err, bit)
		}
		two[bit/8] ^= 1 << (bit % 8)
	}
	for size := range c {
		if _, _, err := Cut(c[:size]); !errors.Is(err, ErrShort) {
			t.Errorf("got %v for the first %d bytes, want ErrShort", err, size)
		}
	}
}

func TestAChunkEndsAtItsLimits(t *testing.T) {
	var b Builder
	if !b.Fits(1000, 10) {
		t.Error("an empty chunk refuses a large entry, want it to take any")
	}
	b.Add(message(""), nil, 16)
	if !b.Fits(8, HeaderSize+12) || b.Fits(9, HeaderSize+12) {
		t.Error("want room for exactly 8 more bytes")
	}
	for b.Fits(4, 1<<30) {
		b.Add(message(""), nil, 16)
	}
	if n := b.Seal(0, 0).Records(); n != 65535 {
		t.Errorf("got %d entries, want the 65535 that the header can count", n)
	}
}

func TestMessagesUnpacksWhatItCan(t *testing.T) {
	short := batch(uncompressed, "a")
	short[2] = 2
	for _, c := range []struct {
		name  string
		entry Entry
		want  []string
	}{
		{"a message", message("a"), []string{"a"}},
		{"a batch", batch(uncompressed, "a", "", "c"), []string{"a", "", "c"}},
		{"an unknown compression", batch(7, "a"), []string{"\x00\x00\x00\x01a"}},
		{"a batch that lacks a message", short, []string{"\x00\x00\x00\x01a"}},
	} {
		if got := c.entry.Messages([][]byte{[]byte("earlier")}); fmt.Sprintf("%q", got) != fmt.Sprintf("%q", append([]string{"earlier"}, c.want...)) {
			t.Errorf("%s: got %q, want the earlier message and %q", c.name, got, c.want)
		}
	}
}

func TestEachCompressionIsUnpackedUnlessItIsDamaged(t *testing.T) {
	want := []string{"a", "", strings.Repeat("several blocks ", 10_000)}
	for kind := byte(gzipped); kind <= zstandard; kind++ {
		good := batch(kind, want...)
		flipped := slices.Clone(good)
		flipped[len(flipped)-1] ^= 0x80
		for _, bad := range []Entry{flipped, good[:len(good)/2]} {
			if got := bad.Messages(nil); len(got) != 1 || !bytes.Equal(got[0], bad[batchHead:]) {
				t.Errorf("compression %d: a damaged batch has %d messages, want its bytes as one", kind, len(got))
			}
		}
		if got := good.Messages(nil); fmt.Sprintf("%s", got) != fmt.Sprint(want) {
			t.Errorf("compression %d: got %.20q, want %.20q", kind, got, want)
		}
	}
}

func TestABatchHidesNothingBehindItsLastMessage(t *testing.T) {
	for kind := byte(uncompressed); kind <= zstandard; kind++ {
		surplus, padded := batch(kind, "a", "b"), batch(kind, "a", "", "")
		surplus[2], padded[2] = 1, 1
		flipped := slices.Clone(padded)
		flipped[len(flipped)-1] ^= 0x80
		for _, bad := range []Entry{surplus, flipped} {
			if got := bad.Messages(nil); len(got) != 1 || !bytes.Equal(got[0], bad[batchHead:]) {
				t.Errorf("compression %d: got %q, want the batch's bytes", kind, got)
			}
		}
		if got := padded.Messages(nil); fmt.Sprintf("%s", got) != "[a]" {
			t.Errorf("compression %d: got %q, want the message without the zeros after it", kind, got)
		}
	}
}

func TestABatchIsUnpackedOnlyUpToItsBound(t *testing.T) {
	half := strings.Repeat("m", maxUnpacked/2-4)
	for more, want := range map[string]int{"": 2, "m": 1} {
		if got := len(batch(framedLZ4, half, half+more).Messages(nil)); got != want {
			t.Errorf("%d bytes above the bound: got %d messages, want %d", len(more), got, want)
		}
	}
}

func TestAChunkKeepsFilterValues(t *testing.T) {
	var b Builder
	for _, value := range []string{"", "red", "red", "blue"} {
		b.AddAndKeep(message("m"), Value(value), 16)
	}
	b.Add(message("m"), Value("green"), 16)
	c, _, err := Cut(b.Seal(0, 0))
	if err != nil || !(&Filter{Values: []string{"blue"}}).MayMatch(c) {
		t.Fatalf("got the error %v, want a chunk that matches", err)
	}
	if got, want := string(c.Values().rest), "\x00\x01\x03red\x00\x03\x04blue\x00\x04\x00"; got != want {
		t.Errorf("the values are stored as %q, want %q", got, want)
	}
	values := c.Values()
	for i, want := range []string{"", "red", "red", "blue", ""} {
		if got := values.Next(); string(got) != want {
			t.Errorf("entry %d has the value %q, want %q", i, got, want)
		}
	}
	c[len(c)-1]++
	if _, _, err := Cut(c); !errors.Is(err, ErrChecksum) {
		t.Errorf("a changed value got %v, want %v", err, ErrChecksum)
	}
}

func TestFiltersMissNoMessage(t *testing.T) {
	for _, size := range []int{1, 16, 255} {
		wrong := 0
		for n := range 300 {
			var b Builder
			values := []string{fmt.Sprint("v", n), fmt.Sprint(n), ""}[:1+n%3]
			for _, v := range values {
				b.Add(message("m"), Value(v), size)
			}
			plain := n%2 == 0
			if plain {
				b.Add(message("m"), nil, size)
			}
			plain = plain || n%3 == 2 // The empty value counts as none.
			c := b.Seal(0, 0)
			for _, v := range values {
				if f := (Filter{Values: []string{"other", v}}); !f.MayMatch(c) {
					t.Fatalf("a filter of %d bytes misses %q", size, v)
				}
			}
			if f := (Filter{Values: []string{fmt.Sprint("absent", n)}, Unfiltered: true}); f.MayMatch(c) && !plain {
				wrong++
			} else if !f.MayMatch(c) && plain {
				t.Fatalf("a filter of %d bytes misses a message without a value", size)
			}
		}
		if size > 1 && wrong > 10 {
			t.Errorf("a filter of %d bytes matches %d of 100 chunks without the value, want at most 10", size, wrong)
		}
	}
	var b Builder
	b.Add(message("m"), nil, 16)
	c, red := b.Seal(0, 0), []string{"red"}
	if !new(Filter).MayMatch(c) || (&Filter{Values: red}).MayMatch(c) || !(&Filter{red, true}).MayMatch(c) {
		t.Error("want a chunk without values to match only the empty filter, and one that takes such messages")
	}
}

func FuzzCut(f *testing.F) {
	f.Add([]byte(sample()))
	f.Add([]byte(sample()[:HeaderSize]))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= HeaderSize { // The fuzzer can't guess the header's checksum.
			b = bytes.Clone(b)
			binary.BigEndian.PutUint32(b[16:], Chunk(b).headerSum())
		}
		c, rest, err := Cut(b)
		if err != nil {
			return
		}
		parts := HeaderSize + len(c.Entries()) + len(c.filter()) + c.valuesSize()
		if again, _ := Split(b); !bytes.Equal(again, c) || len(c)+len(rest) != len(b) || parts != len(c) {
			t.Fatalf("%x is cut into %x and %x, want parts that add up", b, c, rest)
		}
		(&Filter{Values: []string{"red"}, Unfiltered: true}).MayMatch(c)
		values := c.Values()
		for range c.valuesSize() {
			values.Next()
		}
	})
}

func FuzzEntry(f *testing.F) {
	for _, e := range []Entry{message("a"), batch(uncompressed), batch(uncompressed, "a", "b")} {
		f.Add([]byte(e))
	}
	for kind := range byte(8) {
		f.Add([]byte(batch(kind, "a", "b")))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, rest, ok := CutEntry(b)
		if !ok {
			return
		}
		if n := len(e.Messages(nil)); len(e)+len(rest) != len(b) || e.Records() == 0 || (n != 1 && n != int(e.Records())) {
			t.Fatalf("%x has %d bytes, %d records and %d messages; want a message for each record, or one", b, len(e), e.Records(), n)
		}
	})
}
