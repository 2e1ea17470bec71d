package queue

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A producer numbers its publishes. Its window records the latest numbers, so that the group can drop duplicates.
//
// A link, such as a shovel, copies messages from a source queue. It publishes as a producer, and derives each
// sequence number from the message's id in the source queue. The danger is a source broker that resumes from an old
// snapshot of its memory, as a virtual machine can: it gives used ids to new messages, which this group would drop as
// duplicates.
//
// The source can't know that it has resumed. Neither can the link, which may be part of the same snapshot. The
// source's redelivered flag doesn't tell new messages from repeats either:
//
//   - A new message has the flag if the resumed source first delivered it to a consumer that no longer exists.
//   - A repeat lacks the flag if it comes from a replaced link, and arrives after the successor's copy.
//
// So a link's publish carries a checksum of its message, and the producer's window keeps that checksum. A publish
// with a known number and a different checksum is new. If a repeat has a different checksum by mistake, the message
// is stored twice, but not lost.

// maxLinkProducers bounds the producers that a group remembers for one link and source. A link changes to a new
// producer name after every 8192 ids (ProducerWindow), and numbers its publishes from 1 under each name. Each such
// producer takes up to 32 KiB for its checksums. So 128 producers take 4 MiB, and cover the link's last million
// messages. Without this bound, one busy link would fill maxProducerBytes, and push the clients' producers out.
const maxLinkProducers = 128

// maxLinkScan bounds the producers that limitLink looks at. Any client can name its producers as a link does.
// Without the bound, each new name would make the group walk through all producers.
const maxLinkScan = 8192

// maxMovedChecksums bounds the bytes of checksums that a queue takes to another group. They travel in one entry.
const maxMovedChecksums = 8 << 20

// AppendChecked appends the checksum of a link's message. Call it before AppendProducerSequence. The publish then
// counts as new if the earlier publish with its number had a different checksum. Brokers understand the op from
// format level 5 on.
//
// REQUIRES: the checksum is not 0, and the sequence number is at most ProducerWindow.
func AppendChecked(dst []byte, checksum uint32) []byte {
	return binary.AppendUvarint(append(dst, byte(Checked)), uint64(checksum))
}

// readChecked reads the op Checked, and the producer that follows it.
func (o *Op) readChecked(r *varint.Reader) {
	checksum := uint32(r.AtMost(1<<32 - 1))
	o.readFollowingProducer(r)
	if checksum == 0 || o.Sequence > ProducerWindow {
		r.Fail("checked publish")
	}
	o.checksum = checksum
}

// hasPublish reports whether a publish was enqueued. If the publish has no checksum, or the window has none for its
// number, the number alone decides, so that a retry is recognized across an upgrade. REQUIRES: !below(op.Sequence).
func (w *dedupWindow) hasPublish(op *Op) bool {
	if !w.has(op.Sequence) {
		return false
	}
	if op.checksum == 0 || op.Sequence > uint64(len(w.checksums)) {
		return true
	}
	known := w.checksums[op.Sequence-1]
	return known == 0 || known == op.checksum
}

// addPublish records that a publish was enqueued. REQUIRES: !below(op.Sequence).
func (w *dedupWindow) addPublish(op *Op) {
	w.add(op.Sequence)
	if op.checksum == 0 {
		return
	}
	if missing := int(op.Sequence) - len(w.checksums); missing > 0 {
		w.checksums = append(w.checksums, make([]uint32, missing)...)
	}
	w.checksums[op.Sequence-1] = op.checksum
}

// appendChecksums encodes a window's checksums, which stand before its other fields. They begin with the marker 0.
// A window without checksums begins with its highest sequence number, which is never 0.
func (w *dedupWindow) appendChecksums(out *blockWriter, b []byte) []byte {
	b = binary.AppendUvarint(append(out.flush(b), 0), uint64(len(w.checksums)))
	for _, checksum := range w.checksums {
		b = binary.LittleEndian.AppendUint32(out.flush(b), checksum)
	}
	return b
}

// restoreChecksums reads what appendChecksums wrote after its 0.
func (w *dedupWindow) restoreChecksums(in *blockReader) {
	for range in.atMost(ProducerWindow) {
		field := in.take(4)
		if in.failed() {
			return
		}
		w.checksums = append(w.checksums, binary.LittleEndian.Uint32(field))
	}
	if len(w.checksums) == 0 {
		in.fail("producer's checksums")
	}
}

// limitLink is called after a link has added a producer, which is ps.newest. If that link now has more than
// maxLinkProducers producers, limitLink forgets the least recently active one.
func (ps *producers) limitLink() {
	vhost, link, user := linkOf(ps.newest.key)
	count := 0
	for p, scanned := ps.newest, 0; p != nil && scanned < maxLinkScan; p, scanned = p.prev, scanned+1 {
		if !p.hasChecksums() {
			continue
		}
		otherVhost, otherLink, otherUser := linkOf(p.key)
		if bytes.Equal(otherLink, link) && bytes.Equal(otherVhost, vhost) && bytes.Equal(otherUser, user) {
			count++
		}
		if count > maxLinkProducers {
			ps.forget(p) // Each new producer makes this check, so only one can be too many.
			return
		}
	}
}

// withNewestChecksums limits the checksums that a relocated queue takes along to maxMovedChecksums. Among the windows
// that have checksums, it drops those of the least recently active producers. The new group will then store a
// repeated publish of such a producer a second time. Dropping only a window's checksums would be worse: a new message
// with a reused number would be lost.
func withNewestChecksums(list []formerProducer) []formerProducer {
	slices.SortStableFunc(list, func(a, b formerProducer) int { return cmp.Compare(a.idle, b.idle) })
	kept := list[:0]
	taken := 0
	for _, p := range list {
		taken += 4 * len(p.window.checksums)
		if len(p.window.checksums) == 0 || taken <= maxMovedChecksums {
			kept = append(kept, p)
		}
	}
	return kept
}

// hasChecksums reports whether any of the producer's windows has checksums, which marks it as a link's producer.
func (p *producer) hasChecksums() bool {
	return len(p.window.checksums) > 0 || slices.ContainsFunc(p.later, func(w epochWindow) bool { return len(w.checksums) > 0 })
}

// linkOf splits a producer's key into vhost, name and user, but returns only the part of the name that all
// producers of a link share. That part follows entry.LinkProducerPrefix, and ends before a slash.
func linkOf(key string) (vhost, link, user []byte) {
	vhost, name, user := splitProducer([]byte(key))
	link, _, _ = bytes.Cut(bytes.TrimPrefix(name, []byte(entry.LinkProducerPrefix)), []byte("/"))
	return vhost, link, user
}
