package log

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

const scanBuffer = 256 << 10

// damage describes the first invalid record of a segment.
type damage struct {
	offset int64 // offset of that record's length prefix
	reason error
}

// scanSegment verifies the checksum of each record of a segment file, and calls fn for the record.
// It stops at the end of the file, or when fn returns an error. It also stops at the first invalid
// record, and describes the damage. Its memory use is bounded, whatever the size of a record.
func scanSegment(system files.System, path string, first uint64, fn func(record) error) (*damage, error) {
	f, err := files.Open(system, path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return scanRecords(f, first, info.Size(), fn)
}

// scanRecords is like scanSegment, but reads the segment from an io.Reader, up to the given size in
// bytes.
func scanRecords(in io.Reader, first uint64, size int64, fn func(record) error) (*damage, error) {
	s := scanner{in: bufio.NewReaderSize(in, int(min(size, scanBuffer))), first: first, size: size}
	for s.offset < s.size {
		r, err := s.next()
		var bad *damage
		if errors.As(err, &bad) {
			return bad, nil
		} else if err != nil {
			return nil, err
		}
		if err := fn(r); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// Error implements the error interface, so that scanner.next can return a *damage like an I/O error.
func (d *damage) Error() string { return d.reason.Error() }

type scanner struct {
	in     *bufio.Reader
	first  uint64
	offset int64 // offset of the next record's length prefix
	size   int64
	header [headerSize + voteSize]byte
}

func (s *scanner) next() (record, error) {
	size, err := s.length()
	if err != nil {
		return record{}, err
	}
	at := s.offset + int64(prefixLen(size))
	if at+size > s.size {
		return record{}, s.damaged("record is cut off: the file has only %d of its %d bytes", s.size-at, size)
	}
	header := s.header[:min(size, headerSize)]
	if _, err := io.ReadFull(s.in, header); err != nil {
		return record{}, err
	}
	r, sum, err := parseHeader(header, size)
	if err != nil {
		return record{}, s.damaged("%w", err)
	}
	crc := crc32.Update(placeSeed(s.first, at), castagnoli, header[4:])
	if r.kind == kindHardState {
		vote := s.header[headerSize:]
		if _, err := io.ReadFull(s.in, vote); err != nil {
			return record{}, err
		}
		crc = crc32.Update(crc, castagnoli, vote)
		r.vote = binary.LittleEndian.Uint64(vote)
	} else if crc, err = s.sumPayload(crc, r.size-headerSize); err != nil {
		return record{}, err
	}
	if crc != sum {
		return record{}, s.damaged("%w", errChecksum)
	}
	r.offset = at
	s.offset = at + r.size
	return r, nil
}

// length reads a length prefix. Five bytes are enough for any length up to maxRecord.
func (s *scanner) length() (int64, error) {
	var size int64
	for shift := 0; shift < 35; shift += 7 {
		b, err := s.in.ReadByte()
		if err == io.EOF {
			return 0, s.damaged("length is cut off")
		} else if err != nil {
			return 0, err
		}
		size |= int64(b&0x7f) << shift
		if b < 0x80 {
			if size > maxRecord {
				break
			}
			return size, nil
		}
	}
	return 0, s.damaged("length is out of range")
}

func (s *scanner) sumPayload(crc uint32, n int64) (uint32, error) {
	for n > 0 {
		b, err := s.in.Peek(int(min(n, scanBuffer)))
		if err != nil {
			return 0, err
		}
		crc = crc32.Update(crc, castagnoli, b)
		if _, err := s.in.Discard(len(b)); err != nil {
			return 0, err
		}
		n -= int64(len(b))
	}
	return crc, nil
}

func (s *scanner) damaged(format string, arguments ...any) error {
	return &damage{offset: s.offset, reason: fmt.Errorf(format, arguments...)}
}

// checkTorn returns nil if an invalid record in the newest segment is a torn tail (a write that a
// crash left incomplete). A "synced record" (kindSynced) says that all earlier records are durable.
// If a valid synced record follows the invalid record, checkTorn therefore returns a *DamagedError.
// Bytes in a message body can't be mistaken for a valid synced record, since a record's checksum
// covers the record's place in the segment. The cost is O(bytes).
func checkTorn(system files.System, path string, first uint64, bad *damage) error {
	// The invalid record may itself be a synced record whose length prefix was lost with the previous
	// sector. Such a record says only that the valid records before it were synced. So the search starts
	// syncedBytes after the invalid record's start. It misses no other record, because no record is
	// shorter than a synced record.
	from := bad.offset + syncedBytes
	f, err := files.Open(system, path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // read-only
	b := make([]byte, scanBuffer)
	for {
		n, err := f.ReadAt(b, from)
		if err != nil && err != io.EOF {
			return err
		}
		for k := 0; k+headerSize <= n; k++ {
			// Search for the record's kind, which is the fifth byte of the header.
			j := bytes.IndexByte(b[k+4:n], byte(kindSynced))
			if j < 0 || k+j+headerSize > n {
				break
			}
			k += j
			if _, _, err := parseRecord(b[k:k+headerSize], first, from+int64(k)); err == nil {
				return &DamagedError{File: path, Offset: bad.offset, Reason: fmt.Sprintf("%v, in data that the record at offset %d marks as synced", bad, from+int64(k))}
			}
		}
		if n < len(b) {
			return nil
		}
		from += int64(n - headerSize + 1)
	}
}
