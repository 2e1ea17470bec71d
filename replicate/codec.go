package replicate

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file encodes the messages between members. The codec is written by hand because protobuf
// copies each payload twice at the sender and once at the receiver. With three members, those
// copies cost 7 µs per KiB. In the layout below, a number after a field's name is the field's size in
// bytes. Ids are 8 bytes, little-endian. All other integers are uvarints.
//
//	type 1 | flags 1 | recipient count 1 | recipient ids … | from | term | log term |
//	index | commit | reject hint (if flagged) | context length, context (if flagged) |
//	entry count | entry count × ( kind 1 | term | length ) | payloads …
//
// The indexes of the entries are not sent, because they continue from the message's index. Payloads
// come last, one after the other. So a sender can pass them on without copying
// (AppendMessageHead), and a receiver's entries share the memory of the message
// (ParseMessage). The group's id is in the enclosing frame, not in the message.

const (
	flagReject = 1 << iota
	flagHint
	flagContext
	flagsKnown = 1<<iota - 1
)

// maxRecipients is the most recipients that one encoded message can have.
const maxRecipients = 255

// AppendMessageHead appends the encoding of m for the given recipients; m.To is ignored. The caller completes it by
// adding the payloads of m's entries, in order. It does not allocate if dst has enough capacity.
//
// REQUIRES: m is a message that a Node gave to its Transport; at most 255 recipients.
func AppendMessageHead(dst []byte, to []uint64, m *raftpb.Message) []byte {
	if err := sendable(m); err != nil || len(to) > maxRecipients {
		panic(fmt.Sprintf("replicate: can't encode a message to the members %x: %v", to, err))
	}
	var flags byte
	if m.GetReject() {
		flags |= flagReject
	}
	if m.GetRejectHint() != 0 {
		flags |= flagHint
	}
	if len(m.GetContext()) > 0 {
		flags |= flagContext
	}
	dst = append(dst, byte(m.GetType()), flags, byte(len(to)))
	for _, id := range to {
		dst = binary.LittleEndian.AppendUint64(dst, id)
	}
	dst = binary.LittleEndian.AppendUint64(dst, m.GetFrom())
	dst = binary.AppendUvarint(dst, m.GetTerm())
	dst = binary.AppendUvarint(dst, m.GetLogTerm())
	dst = binary.AppendUvarint(dst, m.GetIndex())
	dst = binary.AppendUvarint(dst, m.GetCommit())
	if flags&flagHint != 0 {
		dst = binary.AppendUvarint(dst, m.GetRejectHint())
	}
	if flags&flagContext != 0 {
		dst = varint.AppendBytes(dst, m.GetContext())
	}
	dst = binary.AppendUvarint(dst, uint64(len(m.GetEntries())))
	for _, e := range m.GetEntries() {
		dst = append(dst, byte(e.GetType()))
		dst = binary.AppendUvarint(dst, e.GetTerm())
		dst = binary.AppendUvarint(dst, uint64(len(e.GetData())))
	}
	return dst
}

// sendable returns an error if the encoding cannot represent m.
func sendable(m *raftpb.Message) error {
	if !betweenMembers(m.GetType()) {
		return fmt.Errorf("%w: unexpected type %v", errMessage, m.GetType())
	}
	if m.GetSnapshot() != nil || len(m.GetResponses()) > 0 || m.GetVote() != 0 {
		return fmt.Errorf("%w: %v has fields that only local messages may have", errMessage, m.GetType())
	}
	for i, e := range m.GetEntries() {
		if e.GetIndex() != m.GetIndex()+1+uint64(i) || e.GetType() < 0 || e.GetType() > 0xff {
			return fmt.Errorf("%w: entry %d of type %v has an invalid type or does not follow index %d", errMessage, e.GetIndex(), e.GetType(), m.GetIndex()+uint64(i))
		}
	}
	return nil
}

// betweenMembers reports whether members send each other messages of this type.
func betweenMembers(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgTimeoutNow,
		raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp:
		return true
	}
	return false
}

// ParseMessage decodes a message for the member with the given id, and sets the message's field To. It
// returns nil without an error if that member is not among the recipients. The payloads and the
// context share b's memory, which must not change afterwards. ParseMessage makes two or three
// allocations, whose size is bounded by len(b). It does not validate the message's content; Node.Step
// does.
//
// Errors: errMessage.
func ParseMessage(b []byte, id uint64) (*raftpb.Message, error) {
	r := varint.NewReader(b)
	kind, flags, recipients := raftpb.MessageType(r.Byte()), r.Byte(), r.Byte()
	mine := false
	for range recipients {
		mine = r.Uint64() == id || mine
	}
	box := new(messageBox)
	box.kind, box.to, box.from, box.reject = kind, id, r.Uint64(), flags&flagReject != 0
	box.term, box.logTerm, box.index, box.commit = r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()
	if flags&flagHint != 0 {
		box.hint = r.Uvarint()
	}
	var context []byte
	if flags&flagContext != 0 {
		context = r.Bytes()
	}
	if flags&^flagsKnown != 0 || !betweenMembers(kind) {
		r.Fail("type or flags")
	}
	m := box.message()
	m.Context = context
	// Each entry takes at least 3 bytes: its kind, term and length.
	if count := r.Count(3); count > 0 {
		m.Entries = parseEntries(&r, box.index, count)
	}
	if err := r.Done(errMessage); err != nil {
		return nil, err
	}
	if !mine {
		return nil, nil
	}
	return m, nil
}

// messageBox is a message with the fields that it points to, in one allocation.
type messageBox struct {
	m                                    raftpb.Message
	kind                                 raftpb.MessageType
	to, from, term, logTerm, index, hint uint64
	commit                               uint64
	reject                               bool
}

func (b *messageBox) message() *raftpb.Message {
	m := &b.m
	m.Type, m.To, m.From, m.Term = &b.kind, &b.to, &b.from, &b.term
	m.LogTerm, m.Index, m.Commit = &b.logTerm, &b.index, &b.commit
	if b.reject {
		m.Reject = &b.reject
	}
	if b.hint != 0 {
		m.RejectHint = &b.hint
	}
	return m
}

// parseEntries decodes the headers of the given number of entries, and then their payloads. The entries
// are allocated together, so their memory is freed only when none of them is in use. That is
// acceptable, because they also enter and leave the Ring, the cache of a group's newest entries, together.
func parseEntries(r *varint.Reader, after uint64, count int) []*raftpb.Entry {
	boxes := make([]entryBox, count)
	entries := make([]*raftpb.Entry, count)
	for i := range boxes {
		box := &boxes[i]
		box.kind, box.index = raftpb.EntryType(r.Byte()), after+1+uint64(i)
		box.term, box.size = r.Uvarint(), r.Uvarint()
	}
	for i := range boxes {
		entries[i] = boxes[i].entry(r.Take(boxes[i].size))
	}
	return entries
}

// entryBox is an entry with the fields that it points to.
type entryBox struct {
	e                 raftpb.Entry
	term, index, size uint64
	kind              raftpb.EntryType
}

func (b *entryBox) entry(payload []byte) *raftpb.Entry {
	b.e.Term, b.e.Index = &b.term, &b.index
	if b.kind != 0 {
		b.e.Type = &b.kind
	}
	if len(payload) > 0 {
		b.e.Data = payload
	}
	return &b.e
}
