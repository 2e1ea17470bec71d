package replicate

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file serves a mirror that is far behind, as long as the log still has the missing entries.
//
// On a leader, raft asks its Storage for entries on every response, proposal and heartbeat.
// Returning old entries at once would cause two problems:
//   - Reading from the disk would block the owner's loop, and with it the whole group.
//   - Sending as fast as the mirror accepts entries would use up disk, CPU and network
//     capacity that publishers need.
//
// So the owner's Feeder reads such entries ahead on another goroutine, and decides when they may be
// sent. Until then Storage returns errNotYet. On that error, raft concludes that the mirror needs a
// snapshot. It finds no snapshot, and retries later with its state unchanged.
//
// This is called pacing. Only entries that are already committed are paced. But a mirror gets its entries in order,
// so a commit that needs a paced mirror's ack must wait until that mirror has caught up. Pacing exists only to
// protect the traffic of publishers, so the Feeder lifts its limit when nothing has committed for a while.

const (
	// feedNear is how many bytes at the log's end are sent from the Ring without pacing, because commits may wait for
	// them.
	feedNear = 4 << 20
	// feedPiece bounds the size of one paced message, because an urgent append for all mirrors may be
	// queued behind that message. An entry that is larger than this is still sent whole.
	feedPiece = 256 << 10
	// feedAhead is how many bytes are read ahead for one mirror; feedRead is the size of one read.
	// Both are larger than the amount that may be sent between two of raft's requests for entries, so that the
	// reads stay ahead of the sending.
	feedAhead = 8 << 20
	feedRead  = 2 << 20
	// maxFeeds bounds the number of mirrors for which entries are read ahead.
	maxFeeds = 4
)

// Feeder is implemented by the owner to serve mirrors that are far behind. The Node calls the Feeder
// from within the Node's own methods, so the Feeder must not call the Node.
type Feeder interface {
	// Fetch reads entries on another goroutine, from lo on, up to but not including hi:
	// as many as fit into maxBytes of payload, and at least one. The owner hands the
	// result to Node.Fetched.
	Fetch(lo, hi, maxBytes uint64)
	// Allow reports whether this many bytes may be sent to such a mirror now. If not, the
	// Node asks again no later than the next heartbeat.
	Allow(bytes uint64) bool
}

// errNotYet is returned to raft while no entries may be sent to a mirror. It must be ErrCompacted, because raft
// panics on other errors.
var errNotYet = raft.ErrCompacted

// feed holds entries that were read ahead for one mirror.
type feed struct {
	// next is the index after the last entry of the feed. The entries are consecutive.
	next    uint64
	entries []*raftpb.Entry
	bytes   uint64
	reading bool   // a Fetch that starts at feed.next is pending
	upto    uint64 // entries before this index may be read
	asked   uint64 // the tick in which raft last asked for this feed's entries
}

// first returns the index of the first entry.
func (f *feed) first() uint64 { return f.next - uint64(len(f.entries)) }

// drop discards the oldest n entries.
func (f *feed) drop(n int) {
	for _, e := range f.entries[:n] {
		f.bytes -= uint64(entrySize(e))
	}
	clear(f.entries[:n])
	f.entries = f.entries[n:]
}

// feeds holds the feeds of all mirrors, the most recently used last.
type feeds []*feed

// The at method returns the feed that begins at the given index, and creates it if needed. If there are
// maxFeeds feeds already, the least recently used feed is evicted. After a lost response, raft asks again
// for entries that the mirror's feed has already dropped. Such a request also creates a new feed.
func (fs *feeds) at(index uint64, tick uint64) *feed {
	list := *fs
	f := &feed{next: index}
	if at := slices.IndexFunc(list, func(f *feed) bool { return f.first() == index }); at >= 0 {
		f = list[at]
		list = slices.Delete(list, at, at+1)
	} else if len(list) == maxFeeds {
		list = slices.Delete(list, 0, 1)
	}
	f.asked = tick
	*fs = append(list, f)
	return f
}

// pacer serves raft's reads for mirrors that are far behind, at the pace of the Feeder.
type pacer struct {
	feeder  Feeder // nil if nothing is paced
	ring    *Ring
	sizes   *sizes
	applied *entry.Position // the last entry that this member has applied

	feeds feeds
	ticks uint64
}

// upTo returns the last paced index for a read that starts at lo, or 0 if the read is not
// paced. Entries are paced if this member has applied them and they are not recent. raft reads applied
// entries only for lagging mirrors, so nothing else is slowed down.
func (p *pacer) upTo(lo uint64) (upto uint64) {
	if p.feeder == nil || lo > p.applied.Index {
		return 0
	}
	// An entry is recent if it is in the Ring, and within the last feedNear bytes of the log.
	isRecent := p.ring.entry(lo) != nil && lo >= p.sizes.back(feedNear)
	if isRecent {
		return 0
	}
	return p.applied.Index
}

// The entries method returns entries for a mirror that is far behind, starting at index lo, or errNotYet.
func (p *pacer) entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	maxSize = min(maxSize, feedPiece)
	// take collects the entries from lo on that fit into maxSize. Try the Ring first, which needs no disk read.
	if entries, size := take(p.ring.entry, lo, hi, maxSize); size > 0 {
		if !p.feeder.Allow(size) {
			return nil, errNotYet
		}
		return entries, nil
	}
	// The Ring lacks the entry at lo, so use the entries that were read ahead. There may be none yet.
	f := p.feeds.at(lo, p.ticks)
	f.upto = hi
	p.readAhead(f)
	entries, size := take(func(i uint64) *raftpb.Entry { return f.entries[i-lo] }, lo, min(hi, f.next), maxSize)
	if size == 0 || !p.feeder.Allow(size) {
		return nil, errNotYet
	}
	f.drop(len(entries))
	return entries, nil
}

// readAhead asks the Feeder to refill a feed, up to the first entry in the Ring.
func (p *pacer) readAhead(f *feed) {
	hi := f.upto
	if p.ring.first < p.ring.next { // The Ring is not empty.
		hi = min(hi, p.ring.first)
	}
	if !f.reading && f.bytes < feedAhead && f.next < hi {
		f.reading = true
		p.feeder.Fetch(f.next, hi, feedRead)
	}
}

// tick discards feeds for which raft no longer asks.
func (p *pacer) tick(now uint64) {
	p.ticks = now
	p.feeds = slices.DeleteFunc(p.feeds, func(f *feed) bool { return now-f.asked > electionTick })
}

// endRead returns the feed that has waited for a read from lo on. It returns nil if the read began in an earlier term
// of this member's leadership, or if the feed was replaced.
func (p *pacer) endRead(lo uint64) *feed {
	for _, f := range p.feeds {
		if f.reading && f.next == lo {
			f.reading = false
			return f
		}
	}
	return nil
}

// fill adds the entries of a finished read to a feed, and reads on.
func (p *pacer) fill(f *feed, entries []*raftpb.Entry) {
	for _, e := range entries {
		f.bytes += uint64(entrySize(e))
	}
	f.entries, f.next = append(f.entries, entries...), f.next+uint64(len(entries))
	p.readAhead(f)
}

func (p *pacer) discard(f *feed) {
	p.feeds = slices.DeleteFunc(p.feeds, func(other *feed) bool { return other == f })
}

// Fetched takes the entries that Feeder.Fetch was asked to read from index lo on.
func (n *Node) Fetched(lo uint64, read []Entry, err error) {
	if n.err != nil {
		return
	}
	f := n.storage.pacer.endRead(lo)
	if f == nil {
		return
	}
	// toRaft checks the read's error and its entries. ErrCompacted means that the log has dropped them meanwhile.
	entries, err := n.storage.toRaft(lo, read, err)
	switch {
	case err == raft.ErrCompacted:
		n.storage.pacer.discard(f)
	case err != nil:
		_ = n.fail(err)
	default:
		n.storage.pacer.fill(f, entries)
	}
}
