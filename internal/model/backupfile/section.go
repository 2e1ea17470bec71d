package backupfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
)

// A backup is the magic, a version byte, and sections. Each checksum continues the previous one.
//
//	section = kind(1) | size(4) | checksum(4) | payload | checksum(4)

const (
	backupMagic = "MQBACKUP"
	// backupVersion is the newest version. A backup is written in the oldest version that can hold it
	// (Head.version).
	backupVersion = 3
	// sectionBytes is the target size of a section. A single message may exceed it.
	sectionBytes = 512 << 10
	// headBytes is the size of a section's head (its kind and size) without its checksum.
	headBytes = 5
	sumBytes  = 4
)

// kind is the type of a section.
type kind byte

const (
	kindHead     kind = 1
	kindTopology kind = 2
	kindMessages kind = 3
	kindEnd      kind = 4
	kindBroken   kind = 5
	kindStream   kind = 6
	// kindsToSkip is the lowest kind of the optional sections, which a reader may skip.
	kindsToSkip kind = 128
	kindBCC     kind = 128
	kindMQTT    kind = 129
	kindAMQP10  kind = 130
)

var (
	// ErrNoBackup is returned when the input does not begin like a backup.
	ErrNoBackup = errors.New("this is not a MirrorMQ backup")
	// errNewer is returned for an unknown format version.
	errNewer = errors.New("the backup was made by a later release")
	// ErrDamaged is returned for a corrupt backup.
	ErrDamaged = errors.New("the backup is damaged")
	// ErrCut is returned for a truncated backup.
	ErrCut = errors.New("the backup is cut off")
	// ErrBroken is returned for a backup that the broker could not finish.
	ErrBroken = errors.New("the backup was not finished")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sectionWriter writes sections. After a write error, all later calls return that error.
type sectionWriter struct {
	w    io.Writer
	sum  uint32
	head []byte
	err  error
}

func (w *sectionWriter) begin(version byte) {
	w.head = append(append(w.head[:0], backupMagic...), version)
	w.sum = crc32.Checksum(w.head, castagnoli)
	_, w.err = w.w.Write(w.head)
}

func (w *sectionWriter) write(k kind, payload []byte) error {
	if w.err != nil {
		return w.err
	}
	if uint64(len(payload)) > math.MaxUint32 {
		return fmt.Errorf("backup: a section of %d bytes is too large", len(payload))
	}
	w.head = binary.LittleEndian.AppendUint32(append(w.head[:0], byte(k)), uint32(len(payload)))
	w.sum = crc32.Update(w.sum, castagnoli, w.head)
	w.head = binary.LittleEndian.AppendUint32(w.head, w.sum)
	w.sum = crc32.Update(w.sum, castagnoli, payload)
	for _, b := range [][]byte{w.head, payload, binary.LittleEndian.AppendUint32(nil, w.sum)} {
		if _, w.err = w.w.Write(b); w.err != nil {
			break
		}
	}
	return w.err
}

// sectionReader reads sections, and checks them before it returns them.
type sectionReader struct {
	r       io.Reader
	sum     uint32
	at      int64 // bytes read
	head    [headBytes + sumBytes]byte
	payload bytes.Buffer
}

func (r *sectionReader) begin() error {
	head := make([]byte, len(backupMagic)+1)
	n, err := io.ReadFull(r.r, head)
	r.at = int64(n)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	// The input may have ended early. If the bytes so far match the magic, it is a truncated backup, which the last
	// line reports.
	if magicRead := min(n, len(backupMagic)); n == 0 || string(head[:magicRead]) != backupMagic[:magicRead] {
		return ErrNoBackup
	}
	if version := head[len(backupMagic)]; version > backupVersion {
		return fmt.Errorf("%w: it has version %d, and this release reads only up to version %d", errNewer, version, backupVersion)
	}
	r.sum = crc32.Checksum(head, castagnoli)
	return r.cut(err)
}

// next returns the next section, whose payload is valid until the next call.
func (r *sectionReader) next() (kind, []byte, error) {
	start := r.at
	n, err := io.ReadFull(r.r, r.head[:])
	r.at += int64(n)
	if err != nil {
		return 0, nil, r.cut(err)
	}
	r.sum = crc32.Update(r.sum, castagnoli, r.head[:headBytes])
	if binary.LittleEndian.Uint32(r.head[headBytes:]) != r.sum {
		return 0, nil, r.damaged(start, "wrong checksum for the head of a section")
	}
	size := int64(binary.LittleEndian.Uint32(r.head[1:]))
	// Grow the buffer as bytes arrive, so that a bogus length allocates nothing.
	r.payload.Reset()
	if r.payload.Cap() > 4*sectionBytes && size < sectionBytes*2 {
		r.payload = bytes.Buffer{} // Free the memory of an earlier large message.
	}
	copied, err := io.CopyN(&r.payload, r.r, size+sumBytes)
	r.at += copied
	if err != nil {
		return 0, nil, r.cut(err)
	}
	payload, sum := r.payload.Bytes()[:size], r.payload.Bytes()[size:]
	r.sum = crc32.Update(r.sum, castagnoli, payload)
	if binary.LittleEndian.Uint32(sum) != r.sum {
		return 0, nil, r.damaged(start+headBytes+sumBytes, fmt.Sprintf("wrong checksum for the next %d bytes", size))
	}
	return kind(r.head[0]), payload, nil
}

// atEnd returns an error if the input has more bytes.
func (r *sectionReader) atEnd() error {
	n, err := io.ReadFull(r.r, r.head[:1])
	switch {
	case n > 0:
		return r.damaged(r.at, "something follows its end")
	case errors.Is(err, io.EOF):
		return nil
	}
	return err
}

// cut turns an early EOF into ErrCut, and returns other errors unchanged.
func (r *sectionReader) cut(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it ends after %d bytes, without its end mark", ErrCut, r.at)
	}
	return err
}

func (r *sectionReader) damaged(at int64, what string) error {
	return fmt.Errorf("%w: byte %d: %s", ErrDamaged, at, what)
}
