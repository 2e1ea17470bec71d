package queue

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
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
// The source can't know that it has resumed. Neither can the link, which may be part of the same snapshot. It is
// tempting to drop only the messages that the source has flagged as redelivered, but that fails in both directions:
//
//   - A new message can have the flag. The resumed source may first deliver it to a consumer that it remembers from
//     the snapshot, and requeue it on finding that the consumer is gone.
//   - A repeat can lack the flag. A link publishes a first delivery, and is replaced while that publish is on its way.
//     Its successor gets the message again, and publishes it. If the older publish arrives last, it is the repeat.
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
// number, the number alone decides. So a retry is recognized even if only one of the two attempts has a checksum, as
// happens during an upgrade. REQUIRES: op.Sequence is not below the window.
func (w *dedupWindow) hasPublish(op *Op) bool {
	if !w.has(op.Sequence) {
		return false
	}
	if op.checksum == 0 || op.Sequence > uint64(len(w.checksums)) {
		return true
	}
	known := w.checksums[op.Sequence-1]
	return known == 0 || known == op.checksum || known == op.recordedChecksum()
}

// addPublish records that a publish was enqueued. REQUIRES: op.Sequence is not below the window.
func (w *dedupWindow) addPublish(op *Op) {
	w.add(op.Sequence)
	if op.checksum == 0 {
		return
	}
	if missing := int(op.Sequence) - len(w.checksums); missing > 0 {
		w.checksums = append(w.checksums, make([]uint32, missing)...)
	}
	w.checksums[op.Sequence-1] = op.recordedChecksum()
}

// recordedChecksum returns the checksum that a window keeps for a publish. A window covers all queues of the group. But
// an operator may move a message to one queue, and after a failure to another, and it is no duplicate there. So the
// record of a move also depends on its target. A move has had a LimitRule since format level 8. The records
// of earlier moves have the plain checksum, and count for every target.
func (o *Op) recordedChecksum() uint32 {
	if o.limitRule == OverflowAsSet {
		return o.checksum
	}
	return max(crc32.Update(o.checksum, crc32.IEEETable, o.queues), 1)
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

// withNewestChecksums limits the checksums that a relocated queue takes along to maxMovedChecksums. It drops whole
// windows that have checksums, beginning with the least recently active producer's. The new group will then store a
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
	return len(p.window.checksums) > 0 || slices.ContainsFunc(p.epochWindows, func(w epochWindow) bool { return len(w.checksums) > 0 })
}

// linkOf splits a producer's key into vhost, name and user, but returns only the part of the name that all
// producers of one link and source share. That part follows entry.LinkProducerPrefix, and ends before a slash.
func linkOf(key string) (vhost, link, user []byte) {
	vhost, name, user := splitProducer([]byte(key))
	link, _, _ = bytes.Cut(bytes.TrimPrefix(name, []byte(entry.LinkProducerPrefix)), []byte("/"))
	return vhost, link, user
}
