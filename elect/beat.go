package elect

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// BeatInterval is how often a broker sends the datagram that Beater.Make builds.
const BeatInterval = 50 * time.Millisecond

// DefaultHang is how long a log's oldest write may wait for its fsync before the log counts as
// hanging. If the disk was slow recently, the caller extends this limit to at most 1 s, by
// reporting a later start time for the write.
const DefaultHang = 250 * time.Millisecond

// Beat is a leader's heartbeat. It says that a broker leads a group, and that the group's loop and
// log make progress.
type Beat struct {
	Group entry.GroupID
	Term  uint64
	// Position is the term and index of the leader's last entry.
	Position entry.Position
	// Quiescent says that the group is idle: all members have all entries up to Position, and the
	// leader's loop does nothing.
	Quiescent bool
}

// Beater makes a broker's beats: one small datagram for all groups that the broker leads. Every
// peer gets the same datagram. Several goroutines may call the methods, because each group's loop
// reports its own leadership.
type Beater struct {
	hang time.Duration
	mu   struct {
		sync.Mutex
		led  []ledGroup // Invariant: ascending by group.
		made time.Time  // when Make was last called
	}
}

// ledGroup is a group that this broker leads.
type ledGroup struct {
	beat Beat
	// reportedAt is when the group's loop last called Lead.
	reportedAt time.Time
}

// NewBeater returns a Beater. The argument is the hang limit: the log counts as hanging when a write
// waits longer than that for its fsync. A limit of 0 means DefaultHang.
func NewBeater(hang time.Duration) *Beater {
	if hang <= 0 {
		hang = DefaultHang
	}
	return &Beater{hang: hang}
}

// Lead records that this broker leads a group. The group's loop calls Lead on every tick. A loop
// that has not called Lead within the hang limit counts as hanging, and its group is left out of the
// beats. But if Make is also called late, the whole broker was paused, and the length of the pause
// does not count towards the limit.
func (b *Beater) Lead(now time.Time, beat Beat) {
	b.mu.Lock()
	defer b.mu.Unlock()
	at, found := b.find(beat.Group)
	if !found {
		b.mu.led = slices.Insert(b.mu.led, at, ledGroup{})
	}
	b.mu.led[at] = ledGroup{beat: beat, reportedAt: now}
}

// Quiesce records whether a group that this broker leads is quiescent. The loop of a quiescent
// group need not call Lead. Quiesce does nothing if the broker does not lead the group.
func (b *Beater) Quiesce(now time.Time, group entry.GroupID, quiescent bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if at, found := b.find(group); found {
		b.mu.led[at].beat.Quiescent, b.mu.led[at].reportedAt = quiescent, now
	}
}

// Quiescent reports whether all groups that this broker leads are quiescent. The caller may then
// halve the rate of beats.
func (b *Beater) Quiescent() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !slices.ContainsFunc(b.mu.led, func(l ledGroup) bool { return !l.beat.Quiescent })
}

// Resign records that this broker does not lead the group.
func (b *Beater) Resign(group entry.GroupID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if at, found := b.find(group); found {
		b.mu.led = slices.Delete(b.mu.led, at, at+1)
	}
}

// REQUIRES: mu held.
func (b *Beater) find(group entry.GroupID) (at int, found bool) {
	return slices.BinarySearchFunc(b.mu.led, group, func(l ledGroup, group entry.GroupID) int {
		return cmp.Compare(l.beat.Group, group)
	})
}

// Make appends the datagram to dst. It returns false if there is nothing to send, because this
// broker leads no group or its log hangs. The argument "oldest" is the start time of the oldest
// unsynced write, or zero if there is none.
func (b *Beater) Make(now, oldest time.Time, dst []byte) ([]byte, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	late := time.Duration(0)
	if !b.mu.made.IsZero() {
		late = max(0, now.Sub(b.mu.made)-BeatInterval)
	}
	b.mu.made = now
	if hangs(now, oldest, b.hang) {
		return dst, false
	}
	empty := len(dst)
	kind := byte(kindBeats)
	if slices.ContainsFunc(b.mu.led, func(l ledGroup) bool { return l.beat.Quiescent }) {
		kind = kindQuiescentBeats
	}
	dst = append(dst, version, kind)
	head := len(dst)
	for _, l := range b.mu.led {
		if !l.beat.Quiescent && now.Sub(l.reportedAt)-late > b.hang {
			continue
		}
		dst = binary.AppendUvarint(dst, uint64(l.beat.Group))
		dst = binary.AppendUvarint(dst, l.beat.Term)
		dst = appendPosition(dst, l.beat.Position)
		if kind == kindQuiescentBeats {
			dst = varint.AppendFlags(dst, l.beat.Quiescent)
		}
	}
	if len(dst) == head {
		return dst[:empty], false
	}
	return dst, true
}

// hangs reports whether the oldest unsynced write has waited longer than the hang limit.
func hangs(now, oldest time.Time, hang time.Duration) bool {
	return !oldest.IsZero() && now.Sub(oldest) > hang
}

// ParseBeats calls fn with each beat of a datagram.
//
// Errors: errMessage. In that case fn was already called with the beats that precede the malformed one.
func ParseBeats(b []byte, fn func(Beat)) error {
	r := varint.NewReader(b)
	if !IsBeats(b) {
		r.Fail("version or kind")
	}
	_, kind := r.Byte(), r.Byte()
	for r.Len() > 0 {
		beat := Beat{Group: parseGroup(&r), Term: r.Uvarint(), Position: parsePosition(&r)}
		if kind == kindQuiescentBeats {
			r.Flags(&beat.Quiescent)
		}
		if !r.Failed() {
			fn(beat)
		}
	}
	return r.Err(errMessage)
}
