package log

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base/longlock"
)

const (
	// maxUnsaved bounds the number of side indexes that wait to be written. A side index is a file
	// that lists the records of one sealed (finished) segment.
	maxUnsaved = 64
	// pieceBytes is the number of bytes that compaction copies in one group commit. The number is small,
	// so that the copying barely delays the appends in the same commit.
	pieceBytes = 256 << 10
	// nearBoundPieceBytes replaces pieceBytes while disk usage is close to its bound, which is twice
	// the live bytes plus Options.SlackBytes. Batches of appends are then limited to
	// nearBoundBatchBytes, so that compaction outpaces the appends.
	nearBoundPieceBytes = 2 << 20
	// maxDrop limits the number of segments that are dropped at once.
	maxDrop = 64
	// maxStall limits how long a group commit waits for compaction while disk usage is
	// above its bound.
	maxStall = 50 * time.Millisecond
)

// errAwaitsMending says that compaction waits until the log's owner has mended or released a damaged entry.
var errAwaitsMending = errors.New("log: compaction waits at a damaged entry")

// compactor is the goroutine that writes side indexes and compacts. It reads the live
// records of the oldest segment, hands them to the writer in pieces, and then drops the
// segment.
//
// It always drops segments oldest first, for three reasons. First, tidwall/wal tolerates missing
// segments at the start of the log. Second, a discarded record is never on disk without the later
// record that discarded it. Third, a missing segment anywhere but at the start proves that the log
// is damaged.
type compactor struct {
	log       *Log
	wake      chan struct{} // capacity 1
	quit      chan struct{}
	done      chan struct{}
	nearBound atomic.Bool   // disk usage is close to its bound: the writer keeps batches small
	overBound atomic.Bool   // disk usage is above its bound: the writer delays batches briefly
	relieved  chan struct{} // capacity 1; signals that overBound has become false
	// recentLive replaces the live bytes in the bound after many entries were released at once: see
	// followLive. Log.mu guards it.
	recentLive     int64
	rest           restDetector
	lateParity     lateParity
	isShortOfSpace atomic.Bool  // see Log.SetShortOfSpace
	freeLimit      atomic.Int64 // see Log.SetFreeLimit

	// This mutex is held while a segment is compacted, and while a checkpoint replaces a group's log.
	compacting longlock.Mutex
	borrowed   int64 // the space that Shrink has taken from a disk that is short of it; guarded by compacting
	// stuck is the place of the damaged entry that compaction has met last, and stuckAt its record. Both are guarded by
	// compacting.
	stuck   place
	stuckAt record
}

func newCompactor(l *Log) *compactor {
	return &compactor{
		log:      l,
		wake:     make(chan struct{}, 1),
		quit:     make(chan struct{}),
		done:     make(chan struct{}),
		relieved: make(chan struct{}, 1),
	}
}

// trigger wakes the compactor.
func (m *compactor) trigger() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

func (m *compactor) stop() {
	close(m.quit)
	<-m.done
}

func (m *compactor) stopping() bool {
	select {
	case <-m.quit:
		return true
	case <-m.log.failure.ch:
		return true
	default:
		return false
	}
}

func (m *compactor) run() {
	defer close(m.done)
	defer m.saveIndexes()
	m.trigger()
	var calm <-chan time.Time
	for {
		select {
		case <-m.wake:
			m.rest.watch()
		case <-calm:
			m.trimSpares(calmSpares)
		case <-m.rest.due:
			m.rest.look()
		case <-m.lateParity.due:
			m.lateParity.step()
			continue
		case <-m.quit:
			return
		case <-m.log.failure.ch:
			return
		}
		m.sealIfThatEndsAlarm()
		m.saveIndexes()
		for !m.stopping() && m.isDue() {
			err := m.compactOldest()
			if errors.Is(err, errAwaitsMending) {
				break
			}
			if errors.Is(err, ErrDamaged) && !m.checkDue() {
				// The log can do without this space, and an operator can still purge the damaged message.
				m.log.options.Logger.Error("a damaged segment stays as it is", "err", err)
				m.rest.damaged, _ = m.oldest()
			} else if err != nil {
				if !m.stopping() {
					m.log.fail(fmt.Errorf("log: compaction: %w", err))
				}
				break
			}
			m.saveIndexes()
			if m.isShortOfSpace.Load() {
				m.trimSpares(0)
			}
			calm = time.After(calmTime)
		}
		if m.rest.isResting() || m.isShortOfSpace.Load() {
			m.trimSpares(0)
		}
	}
}

func (m *compactor) trimSpares(leave int) {
	if err := m.log.spares.trim(m.log.files, leave); err != nil {
		m.log.options.Logger.Warn("spare file not removed", "error", err)
	}
}

// saveIndexes writes the side indexes of sealed segments. If a side index can't be written, the next
// Open rebuilds it.
func (m *compactor) saveIndexes() {
	mu := &m.log.mu
	mu.Lock()
	unsaved, oldest := mu.unsaved, mu.segments[0].first
	mu.unsaved = nil
	mu.Unlock()
	for k := range unsaved {
		if unsaved[k].first < oldest {
			continue
		}
		if err := unsaved[k].save(m.log.files, m.indexDir()); err != nil {
			m.log.options.Logger.Warn("side index not written", "segment", segmentName(unsaved[k].first), "error", err)
		}
	}
}

func (m *compactor) indexDir() string { return filepath.Join(m.log.dir, indexesName) }

// followLive updates recentLive after a commit with the given bytes of appends. When a large backlog
// ends, the disk is far above its bound at once, but not because of the appends. Slowing them down would
// then stall every publisher until compaction has caught up. So recentLive falls only as compaction frees
// the disk, and by two bytes for each appended byte. REQUIRES: Log.mu is held for writing.
func (m *compactor) followLive(appended int64) {
	m.rest.appended.Add(appended)
	m.recentLive = max(m.log.mu.live, min(m.recentLive-2*appended, m.log.mu.disk))
}

// isDue reports whether any of the log's bounds asks for the oldest segment. None asks for the only one.
func (m *compactor) isDue() bool {
	return m.checkDue() || m.isDueAtRest() || m.isDueWhenShort() || m.isDueForReuse()
}

// checkDue reports whether the oldest segment should be compacted, and updates
// nearBound and overBound.
func (m *compactor) checkDue() bool {
	m.log.mu.RLock()
	defer m.log.mu.RUnlock()
	return m.checkDueLocked()
}

// checkDueLocked implements checkDue. REQUIRES: Log.mu is held.
func (m *compactor) checkDueLocked() bool {
	c, slack := m.log.mu.catalog, m.log.options.SlackBytes
	due, live := c.due(slack), max(c.live, m.recentLive)
	m.nearBound.Store(due && c.disk > live*2+slack*7/8)
	over := due && c.disk > live*2+slack
	if m.overBound.Swap(over) && !over {
		select {
		case m.relieved <- struct{}{}:
		default:
		}
	}
	return due
}

// compactOldest copies the live entries of the oldest segment to the end of the log. It then drops
// that segment and the directly following segments that have no live entries. Before it drops them,
// it writes a record (of type kindFront) that says where the log now begins.
func (m *compactor) compactOldest() error {
	m.compacting.Lock()
	defer m.compacting.Unlock()
	if !m.isDue() {
		return nil // Shrink has done the work meanwhile.
	}
	return m.compactOldestLocked()
}

// REQUIRES: compacting held, and the oldest segment is sealed.
func (m *compactor) compactOldestLocked() error {
	oldest, live := m.oldest()
	if m.stuck.segment == oldest.id && m.isAt(m.stuckAt, m.stuck) {
		return errAwaitsMending
	}
	if live > 0 {
		if err := m.rewriteLive(oldest); err != nil {
			return err
		}
	}
	dead, next := m.deadFront()
	if len(dead) == 0 {
		if m.stopping() {
			return nil
		}
		_, live := m.oldest()
		return &DamagedError{File: oldest.path, Reason: fmt.Sprintf("%d live bytes cannot be found in it", live)}
	}
	if err := m.log.writer.do(&task{front: next}); err != nil {
		return err
	}
	m.log.counters.compactions.Add(uint64(len(dead)))
	for _, s := range dead {
		m.log.mu.Lock()
		m.log.mu.dropFront()
		m.log.mu.Unlock()
		m.log.open.drop(s)
	}
	if err := m.log.spares.drop(m.log.files, dead); err != nil {
		return err
	}
	return unlinkIndexes(m.log.files, m.indexDir(), dead)
}

func (m *compactor) oldest() (*segment, int64) {
	m.log.mu.RLock()
	defer m.log.mu.RUnlock()
	s := m.log.mu.segments[0]
	return s, s.live
}

// deadFront returns the oldest segments that have no live entry, at most maxDrop of them. It also
// returns the segment after them.
func (m *compactor) deadFront() (dead []*segment, next *segment) {
	m.log.mu.RLock()
	defer m.log.mu.RUnlock()
	segments := m.log.mu.segments
	n := 0
	for n < len(segments)-1 && n < maxDrop && segments[n].live == 0 {
		n++
	}
	return append(dead, segments[:n]...), segments[n]
}

// rewriteLive copies the live entries of a segment. It skips entries that are released while it runs.
func (m *compactor) rewriteLive(s *segment) error {
	side, err := m.sideIndexOf(s)
	if err != nil {
		return err
	}
	var piece []liveRecord
	size := 0
	var failed error
	flush := func() bool {
		if len(piece) > 0 && failed == nil {
			failed = m.log.writer.do(&task{rewritten: piece})
			m.checkDue() // update nearBound and overBound
		}
		piece, size = piece[:0], 0
		return failed == nil && !m.stopping()
	}
	err = side.each(func(r record) bool {
		from := place{segment: s.id, offset: uint32(r.offset), size: uint32(r.size)}
		if !r.isEntry() || !m.isAt(r, from) {
			return true
		}
		limit := pieceBytes
		if m.nearBound.Load() {
			limit = nearBoundPieceBytes
		}
		if size > 0 && size+int(r.size) > limit && !flush() {
			return false
		}
		rewritten, err := m.read(s, r, from)
		if errors.Is(err, ErrDamaged) && m.log.options.OnDamage != nil {
			m.stuck, m.stuckAt, err = from, r, errAwaitsMending
		}
		if err != nil {
			failed = err
			return false
		}
		piece = append(piece, rewritten)
		size += int(r.size)
		return true
	})
	flush()
	return errors.Join(failed, err)
}

func (m *compactor) isAt(r record, at place) bool {
	m.log.mu.RLock()
	defer m.log.mu.RUnlock()
	return m.log.mu.isAt(r.group, r.index, at)
}

func (m *compactor) read(s *segment, r record, from place) (liveRecord, error) {
	b := make([]byte, r.size)
	if err := m.log.readAt(s, b, r.offset); err != nil {
		return liveRecord{}, m.log.noteDamage(r.group, r.index, err)
	}
	whole, payload, err := verify(b, r.group, r.index, located{place: from, file: s})
	return liveRecord{record: whole, from: from, payload: payload}, m.log.noteDamage(r.group, r.index, err)
}

// sideIndexOf loads a sealed segment's side index, or builds it.
func (m *compactor) sideIndexOf(s *segment) (*sideIndex, error) {
	info, err := m.log.files.Stat(s.path)
	if err != nil {
		return nil, err
	}
	side, err := loadSideIndex(m.log.files, m.indexDir(), s.first, info.Size())
	if err != nil || side != nil {
		return side, err
	}
	r := &recovery{dir: m.log.dir, files: m.log.files, logger: m.log.options.Logger}
	if side, err = r.rebuild(s); errors.Is(err, fs.ErrNotExist) {
		return nil, &DamagedError{File: s.path, Reason: "missing"}
	}
	return side, err
}
