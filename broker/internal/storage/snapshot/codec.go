package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
	"github.com/mirrormq/mirrormq/log"
)

// messageKind is the first byte of a message of the class backbone.Transfer.
type messageKind byte

// The leader sends the kinds "offer", "state", "entries" and "end", and may send "abort" at any time.
// The mirror sends "answer" and "result". The package's documentation shows the order. In the
// layouts below, a number after a field is its size in bytes.
//
//	head     kind 1 | transfer id 8 | group uvarint | …
//	offer    … | term uvarint | index uvarint
//	answer   … | needed 1 | commit uvarint
//	state    … | bytes of the checkpoint
//	entries  … | n × (term uvarint | index uvarint | kind 1 | length uvarint | payload)
//	end      … | size of the checkpoint uvarint | crc32c of the checkpoint 4, little-endian
//	result   … | error text, empty if the checkpoint is installed
//	abort    …
const (
	kindOffer messageKind = iota + 1
	kindAnswer
	kindState
	kindEntries
	kindEnd
	kindResult
	kindAbort
)

var errMalformed = errors.New("broker: malformed message of a transfer")

// message is a decoded head plus the remaining bytes.
type message struct {
	kind  messageKind
	id    uint64
	group entry.GroupID
	rest  []byte
	size  int // size of the whole message in bytes
}

func appendHead(dst []byte, kind messageKind, id uint64, g entry.GroupID) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, byte(kind)), id)
	return binary.AppendUvarint(dst, uint64(g))
}

func parseMessage(b []byte) (message, error) {
	r := varint.NewReader(b)
	m := message{kind: messageKind(r.Byte()), id: r.Uint64(), group: entry.GroupID(r.AtMost(math.MaxUint32)), rest: r.Rest(), size: len(b)}
	if m.kind < kindOffer || m.kind > kindAbort {
		r.Fail(fmt.Sprintf("kind %d", m.kind))
	}
	return m, r.Err(errMalformed)
}

func appendPosition(dst []byte, at entry.Position) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, at.Term), at.Index)
}

// parseOffer decodes an offer: the checkpoint's position.
func parseOffer(b []byte) (entry.Position, error) {
	r := varint.NewReader(b)
	at := entry.Position{Term: r.Uvarint(), Index: r.Uvarint()}
	return at, r.Err(errMalformed)
}

// appendEntryHead appends an entry's header. The caller appends the payload.
func appendEntryHead(dst []byte, e *log.Entry) []byte {
	dst = append(appendPosition(dst, entry.Position{Term: e.Term, Index: e.Index}), e.Kind)
	return binary.AppendUvarint(dst, uint64(len(e.Payload)))
}

// parseEntries decodes entries. Their payloads alias b.
func parseEntries(b []byte) (entries []log.Entry, err error) {
	r := varint.NewReader(b)
	for r.Len() > 0 {
		entries = append(entries, log.Entry{Term: r.Uvarint(), Index: r.Uvarint(), Kind: r.Byte(), Payload: r.Bytes()})
	}
	return entries, r.Err(errMalformed)
}

// parseEnd decodes an end message: the checkpoint's size and checksum.
func parseEnd(b []byte) (size uint64, sum uint32, err error) {
	r := varint.NewReader(b)
	size = r.Uvarint()
	if r.Len() != 4 {
		return 0, 0, fmt.Errorf("%w: end of a transfer", errMalformed)
	}
	return size, binary.LittleEndian.Uint32(r.Rest()), nil
}

// parseAnswer decodes an answer: whether the mirror needs the checkpoint, and the index up to which
// the mirror already has the message bodies.
func parseAnswer(b []byte) (needed bool, commit uint64, err error) {
	r := varint.NewReader(b)
	needed, commit = r.Byte() != 0, r.Uvarint()
	return needed, commit, r.Err(errMalformed)
}
