package chunks

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

var errPart = errors.New("a malformed part of a stream")

// Part is a piece of a stream in a backup. Its chunks are consecutive.
//
// A part begins where the previous one ends, unless retention has overtaken the backup. The stream then no
// longer had the earlier parts either, so a restore drops them, and no reader sees a gap.
//
// A lost chunk has a part of its own, and so has a jump.
type Part struct {
	Queue       entry.QueueID
	First, Next uint64 // the offsets of the first message, and after the last one; equal if there are no chunks
	Chunks      []byte
	Names       []Named // only in a stream's last part
}

// Named is a stored offset, or a producer's highest id.
type Named struct {
	Producer bool
	Name     string
	Value    uint64
}

// Append appends the part's encoding.
func (p *Part) Append(dst []byte) []byte {
	return p.AppendFields(binary.LittleEndian.AppendUint64(dst, uint64(p.Queue)))
}

// AppendFields is like Append, but leaves out the queue.
func (p *Part) AppendFields(dst []byte) []byte {
	dst = binary.AppendUvarint(varint.AppendBytes(binary.AppendUvarint(dst, p.First), p.Chunks), uint64(len(p.Names)))
	for _, n := range p.Names {
		dst = binary.AppendUvarint(varint.AppendBytes(varint.AppendFlags(dst, n.Producer), n.Name), n.Value)
	}
	return dst
}

// ParsePart decodes and verifies what Part.Append wrote. The chunks alias b.
func ParsePart(b []byte) (*Part, error) {
	r := varint.NewReader(b)
	p := ReadPart(&r, entry.QueueID(r.Uint64()))
	return p, r.Done(errPart)
}

// IsGap reports whether the part stands for messages that the backup could not save.
func (p *Part) IsGap() bool { return p.Messages() > 0 && Chunk(p.Chunks).IsLost() }

// Messages returns the number of the part's messages, including the lost ones.
func (p *Part) Messages() uint64 {
	if len(p.Chunks) == 0 || Chunk(p.Chunks).IsJump() {
		return 0
	}
	return p.Next - p.First
}

// fitsPart reports whether a part whose chunks have this many bytes may hold the chunk.
func (c Chunk) fitsPart(size int) bool {
	if c.IsLost() {
		return c.Records() > 0 && size == HeaderSize
	}
	return c.wellFormed()
}

// ReadPart reads what Part.AppendFields wrote.
func ReadPart(r *varint.Reader, q entry.QueueID) *Part {
	p := &Part{Queue: q, First: r.AtMost(math.MaxInt64), Chunks: r.Bytes()}
	p.Next = p.First
	for rest, newest := p.Chunks, int64(0); len(rest) > 0; {
		c, after, err := Cut(rest)
		if err != nil || !c.fitsPart(len(p.Chunks)) || c.First() != p.Next || c.Time() < newest || c.Time() > math.MaxInt64/1_000_000 {
			r.Fail("chunk of a stream")
			break
		}
		rest, p.Next, newest = after, c.Next(), c.Time()
	}
	for n := r.Count(3); n > 0 && !r.Failed(); n-- {
		var one Named
		r.Flags(&one.Producer)
		one.Name, one.Value = string(r.Take(r.AtMost(math.MaxUint8))), r.Uvarint()
		p.Names = append(p.Names, one)
	}
	return p
}
