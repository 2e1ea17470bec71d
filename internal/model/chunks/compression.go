package chunks

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// The kinds of compression. Clients write the framed formats of Snappy and LZ4. The numbers 5 to 7 are free
// for applications.
const (
	uncompressed = iota
	gzipped
	framedSnappy
	framedLZ4
	zstandard
)

const (
	// maxUnpacked bounds the bytes of a batch's messages without compression, and the window of zstd.
	maxUnpacked = 16 << 20
	// maxSnappyBlock is the limit of Snappy's framing.
	maxSnappyBlock = 64 << 10
)

var (
	errCompression = errors.New("the compression is unknown")
	errTooLarge    = errors.New("the batch is too large without compression")
	errSurplus     = errors.New("the batch has more messages than it announces")
)

// unpacking bounds the batches that are being unpacked. A reader can count their memory only afterwards.
var unpacking = make(chan struct{}, 2)

// These pools hold decoders, whose buffers are far larger than a usual batch. The package lz4 has its own.
var snappyReaders, zstdReaders sync.Pool

// unpack appends the messages of a compressed batch. Each has memory of its own, so it keeps no other alive.
func (e Entry) unpack(dst [][]byte) ([][]byte, error) {
	unpacking <- struct{}{}
	defer func() { <-unpacking }()
	r, release, err := decompressor(e.compression(), bytes.NewReader(e[batchHead:]))
	if err != nil {
		return nil, err
	}
	defer release()
	var head [4]byte
	var messages [][]byte
	room := int64(maxUnpacked)
	for range e.Records() {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return nil, err
		}
		size := int64(binary.BigEndian.Uint32(head[:]))
		room -= int64(len(head)) + size
		if room < 0 {
			return nil, errTooLarge
		}
		message := make([]byte, size)
		if _, err := io.ReadFull(r, message); err != nil {
			return nil, err
		}
		messages = append(messages, message)
	}
	rest, err := io.ReadAll(io.LimitReader(r, room+1)) // The decoder verifies its checksum only at the end.
	switch {
	case err != nil:
		return nil, err
	case int64(len(rest)) > room:
		return nil, errTooLarge
	case !isPadding(rest):
		return nil, errSurplus
	}
	return append(dst, messages...), nil
}

// decompressor returns a reader that starts no goroutine. The caller must release it.
func decompressor(kind byte, packed io.Reader) (_ io.Reader, release func(), _ error) {
	switch kind {
	case gzipped:
		r, err := gzip.NewReader(packed)
		return r, func() {}, err
	case framedSnappy:
		return snappyReader(packed)
	case framedLZ4:
		r := lz4.NewReader(packed)
		return r, func() { r.Reset(nil) }, nil
	case zstandard:
		return zstdReader(packed)
	}
	return nil, nil, errCompression
}

func snappyReader(packed io.Reader) (_ io.Reader, release func(), _ error) {
	r, isSpare := snappyReaders.Get().(*s2.Reader)
	if !isSpare {
		r = s2.NewReader(nil, s2.ReaderMaxBlockSize(maxSnappyBlock))
	}
	r.Reset(packed)
	return r, func() {
		r.Reset(nil)
		snappyReaders.Put(r)
	}, nil
}

func zstdReader(packed io.Reader) (_ io.Reader, release func(), err error) {
	r, isSpare := zstdReaders.Get().(*zstd.Decoder)
	if !isSpare {
		r, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxUnpacked))
		if err != nil {
			return nil, nil, err
		}
	}
	return r, func() {
		_ = r.Reset(nil) // Only a closed decoder fails.
		zstdReaders.Put(r)
	}, r.Reset(packed)
}
