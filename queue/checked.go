package queue

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A link derives its sequence numbers from the ids of its source. A source that resumes from a snapshot of its
// memory gives old ids to new messages, and can't know that. Neither can the link, which may be in the snapshot
// too. The redelivered flag tells nothing either: a resumed source first delivers to its dead consumers, and a
// replaced link's first delivery may arrive after its successor's repeat.
//
// So a link's publish has a checksum of its message, and the producer's window keeps that checksum. A publish
// with a known number and another checksum is new. A wrong checksum can only double a message.

// maxLinkProducers bounds the producers of one link and source, because each takes up to 32 KiB. A link takes a
// new producer for each ProducerWindow ids, so its last million messages are remembered in 4 MiB. Without this
// bound, one busy link would fill maxProducerBytes, and push the clients' producers out.
const maxLinkProducers = 128

// maxLinkScan bounds the producers that limitLink looks at. Any client may use a link's names, and a new name
// must not cost the group a walk through all producers.
const maxLinkScan = 8192

// maxMovedChecksums bounds the bytes of checksums that a queue takes to another group. They travel in one entry.
const maxMovedChecksums = 8 << 20

// AppendChecked precedes AppendProducerSequence. The publish is then no duplicate of an earlier one that had
// another checksum. Brokers understand the op from format level 5 on.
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

// hasPublish reports whether a publish was enqueued. If either side has no checksum, the number alone
// decides, so that a retry is recognized across an upgrade. REQUIRES: !below(op.Sequence).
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

// appendChecksums encodes what precedes a window with checksums. No window begins with 0.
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

// limitLink forgets the least recently active producers of the newest one's link, beyond maxLinkProducers.
func (ps *producers) limitLink() {
	vhost, link, user := linkOf(ps.newest.key)
	count := 0
	for p, scanned := ps.newest, 0; p != nil && scanned < maxLinkScan; p, scanned = p.prev, scanned+1 {
		if !p.hasChecksums() {
			continue
		}
		if v, l, u := linkOf(p.key); bytes.Equal(l, link) && bytes.Equal(v, vhost) && bytes.Equal(u, user) {
			count++
		}
		if count > maxLinkProducers {
			ps.forget(p) // Each new producer makes this check, so only one can be too many.
			return
		}
	}
}

// withNewestChecksums drops the least recently active windows with checksums, beyond maxMovedChecksums. Their
// repeats are stored again. A window without its checksums could lose a message instead.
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

func (p *producer) hasChecksums() bool {
	return len(p.window.checksums) > 0 || slices.ContainsFunc(p.later, func(w epochWindow) bool { return len(w.checksums) > 0 })
}

// linkOf is like splitProducer, but returns only the part of the name that all producers of a link share.
// That part follows entry.LinkProducerPrefix, and ends before a slash.
func linkOf(key string) (vhost, link, user []byte) {
	vhost, name, user := splitProducer([]byte(key))
	link, _, _ = bytes.Cut(bytes.TrimPrefix(name, []byte(entry.LinkProducerPrefix)), []byte("/"))
	return vhost, link, user
}
