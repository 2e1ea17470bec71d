package log

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// model is a simple reference for the log: a list of all writes, and the resulting state.
type model struct {
	groups map[entry.GroupID]*modelGroup
}

type modelGroup struct {
	floor    entry.Position
	tried    uint64                // highest index of a checkpoint that failed but may still have reached the disk
	entries  map[uint64]modelEntry // all entries above the floor (the checkpoint), and unreleased ones below it
	last     uint64
	hard     HardState
	released map[uint64]bool
	refilled map[uint64]modelEntry // entries from Refill that are waiting for a checkpoint
	life     *life
}

// life is the history of a group: every entry written to it since the last Log.Forget of that group.
// Only the goroutine that runs the random operations changes this history.
type life struct {
	ordinal int // how many times the group was forgotten before
	written map[uint64][]modelEntry
	top     uint64 // the highest index that the group has ever had, also before Log.Forget
}

func newLife(ordinal int, top uint64) *life {
	return &life{ordinal, map[uint64][]modelEntry{}, top}
}

// known reports whether the log should know the group.
func (g *modelGroup) known() bool {
	return g.last > 0 || (g.life.ordinal == 0 && g.hard != (HardState{}))
}

// committed returns the index up to which the group's appended (not refilled) entries are final.
func (g *modelGroup) committed() uint64 { return max(g.hard.Commit, g.floor.Index, g.tried) }

// live returns the entries whose bodies are needed.
func (g *modelGroup) live() (list []uint64) {
	for i := range g.entries {
		if !g.released[i] {
			list = append(list, i)
		}
	}
	slices.Sort(list)
	return list
}

type modelEntry struct {
	term uint64
	size int
}

// write is the change that one record makes. It is atomic: a crash never applies part of it.
type write struct {
	group entry.GroupID
	index uint64
	entry modelEntry
	hard  *HardState

	refill  bool            // the entry comes from Refill
	install *entry.Position // position of a checkpoint from a leader
	forget  *life           // set by Forget: the group's new, empty history of entries
}

func newModel() *model { return &model{groups: map[entry.GroupID]*modelGroup{}} }

func (w *model) group(id entry.GroupID) *modelGroup {
	g := w.groups[id]
	if g == nil {
		g = newModelGroup(newLife(0, 0))
		w.groups[id] = g
	}
	return g
}

func newModelGroup(l *life) *modelGroup {
	return &modelGroup{entries: map[uint64]modelEntry{}, released: map[uint64]bool{}, refilled: map[uint64]modelEntry{}, life: l}
}

func (w *model) apply(x write) {
	g := w.group(x.group)
	if x.forget != nil {
		hard := HardState{Term: g.hard.Term, Vote: g.hard.Vote}
		*g = *newModelGroup(x.forget)
		g.hard = hard
		return
	}
	if x.hard != nil {
		g.hard = *x.hard
		return
	}
	if x.install != nil {
		g.install(*x.install)
		return
	}
	if x.refill {
		g.refill(x.index, x.entry)
		return
	}
	for i := x.index; i <= g.last; i++ {
		delete(g.entries, i)
		delete(g.released, i)
	}
	g.entries[x.index] = x.entry
	g.last = x.index
}

func (g *modelGroup) refill(i uint64, e modelEntry) {
	_, again := g.refilled[i]
	_, own := g.entries[i]
	switch {
	case again || (own && i <= g.committed() && !g.released[i]):
	case i <= g.floor.Index:
		g.entries[i] = e
		delete(g.released, i)
	default:
		g.refilled[i] = e
	}
}

// raise raises the group's floor, and drops the refilled entries up to the new floor.
func (g *modelGroup) raise(at entry.Position) {
	g.floor = at
	maps.DeleteFunc(g.refilled, func(i uint64, _ modelEntry) bool { return i <= at.Index })
}

func (g *modelGroup) install(at entry.Position) {
	if at.Index <= g.last && g.entries[at.Index].term == at.Term {
		g.raise(at)
		return
	}
	for i := g.committed() + 1; i <= g.last; i++ {
		delete(g.entries, i)
		delete(g.released, i)
	}
	for i, e := range g.refilled {
		if _, own := g.entries[i]; i <= at.Index && (!own || g.released[i]) {
			g.entries[i] = e
			delete(g.released, i)
		}
	}
	g.last = at.Index
	g.raise(at)
}

func (w *model) clone() *model {
	c := newModel()
	for id, g := range w.groups {
		d := *g
		d.entries, d.released = maps.Clone(g.entries), maps.Clone(g.released)
		d.refilled = maps.Clone(g.refilled)
		c.groups[id] = &d
	}
	return c
}

// differs describes how a log differs from the model, or returns "". In the hard state, only the
// term and the vote must match, because the commit index is only a hint.
func (w *model) differs(l *Log) string {
	for id, g := range w.groups {
		_, last, ok := l.Bounds(id)
		if ok != g.known() || ok != slices.Contains(l.Groups(), id) {
			return fmt.Sprintf("group %d: Bounds reports ok = %v, which disagrees with the model or with Groups", id, ok)
		}
		floor := l.Floor(id)
		if floor.Index < g.floor.Index {
			return fmt.Sprintf("group %d: floor %v, want %v", id, floor, g.floor)
		}
		if last.Index != max(g.last, floor.Index) {
			return fmt.Sprintf("group %d: the last entry is %v, want index %d", id, last, g.last)
		}
		if h, _ := l.HardState(id); h.Term != g.hard.Term || h.Vote != g.hard.Vote || h.Commit > last.Index {
			return fmt.Sprintf("group %d: hard state %v, want %v", id, h, g.hard)
		}
		for i, e := range g.entries {
			b, err := l.Read(id, i, nil)
			if errors.Is(err, ErrNotFound) && g.released[i] && i <= floor.Index {
				continue
			}
			if err != nil || !bytes.Equal(b, body(id, e.term, i, e.size)) {
				return fmt.Sprintf("group %d: entry %d: Read returned error %v and a payload that starts with %x, want the payload of term %d; the payload has %d bytes, want %d (floor %v, last index %d, released %v)", id, i, err, b[:min(16, len(b))], e.term, len(b), e.size, floor, last.Index, g.released[i])
			}
			if term, err := l.Term(id, i); i >= floor.Index && (err != nil || term != e.term) {
				return fmt.Sprintf("group %d: entry %d has term %d, want %d: %v", id, i, term, e.term, err)
			}
		}
		for i, e := range g.refilled {
			if _, own := g.entries[i]; own {
				continue
			}
			if b, err := l.Read(id, i, nil); err != nil || !bytes.Equal(b, body(id, e.term, i, e.size)) {
				return fmt.Sprintf("group %d: refilled entry %d is unreadable or has the wrong payload: %v", id, i, err)
			}
		}
		if d := g.life.differs(l, id); d != "" {
			return d
		}
		i := floor.Index
		err := l.ReadRange(id, i+1, last.Index, func(e Entry) error {
			if i++; e.Index != i || e.Term != g.entries[i].term || !bytes.Equal(e.Payload, body(id, e.Term, i, len(e.Payload))) {
				return fmt.Errorf("entry %d differs from the model: got term %d, index %d", i, e.Term, e.Index)
			}
			return nil
		})
		if err != nil || i != last.Index {
			return fmt.Sprintf("group %d: ReadRange ended at index %d, want %d: %v", id, i, last.Index, err)
		}
	}
	return ""
}

// differs describes an entry that the log has kept from before the group was forgotten. It returns ""
// if there is no such entry.
func (f *life) differs(l *Log, id entry.GroupID) string {
	for i := uint64(1); i <= f.top && f.ordinal > 0; i++ {
		b, err := l.Read(id, i, nil)
		written := func(e modelEntry) bool { return bytes.Equal(b, body(id, e.term, i, e.size)) }
		if err == nil && !slices.ContainsFunc(f.written[i], written) {
			return fmt.Sprintf("group %d: entry %d from before Forget has reappeared (the group was forgotten %d times)", id, i, f.ordinal)
		}
	}
	return ""
}

// player runs random operations on a log and its model. It simulates power failures on copies of
// the log's directory.
type player struct {
	t      *testing.T
	random *rand.Rand
	dir    string
	log    *Log
	files  *disk
	o      Options

	// done is the model as of the last finished append. pending holds the later writes, which
	// are still in flight. files.mu guards both fields, since the crash hook reads them.
	done    *model
	pending []write
	states  map[string]string // expected checkpoint contents, keyed by group/index

	transfers map[entry.GroupID]*transfer
	installed int
	forgotten int

	mayFail bool // true if the test injects disk errors, which stop the log

	crashes   int
	rewritten uint64
}

func (p *player) locked(fn func()) {
	p.files.mu.Lock()
	defer p.files.mu.Unlock()
	fn()
}

// current returns the model with everything that was appended.
func (p *player) current() *model {
	var c *model
	p.locked(func() {
		c = p.done.clone()
		for _, w := range p.pending {
			c.apply(w)
		}
	})
	return c
}

func (p *player) append() {
	id := entry.GroupID(p.random.IntN(3))
	g := p.current().group(id)
	var list []Entry
	first := g.last + 1
	term := max(1, g.entries[g.last].term, g.floor.Term)
	if p.random.IntN(6) == 0 {
		term++
	}
	if p.random.IntN(8) == 0 && g.last > g.committed() { // Simulate a conflict in a new term.
		first = g.committed() + 1 + p.random.Uint64N(g.last-g.committed())
		term++
	}
	var writes []write
	for k := range uint64(p.random.IntN(4)) {
		size := 24 + p.random.IntN(300)
		if p.random.IntN(40) == 0 {
			size = 2*small + p.random.IntN(small)
		}
		list = append(list, Entry{Term: term, Index: first + k, Payload: body(id, term, first+k, size)})
		writes = append(writes, write{group: id, index: first + k, entry: modelEntry{term, size}})
	}
	a := Append{Group: id, Entries: list}
	if len(list) == 0 || p.random.IntN(4) == 0 {
		h := HardState{Term: term, Vote: p.random.Uint64N(3), Commit: g.committed()}
		if p.transfers[id] == nil {
			h.Commit += p.random.Uint64N(first - h.Commit)
		}
		a.HardState = &h
		writes = append(writes, write{group: id, hard: &h})
	}
	var ready <-chan struct{}
	a.Done, ready = p.expect(writes)
	p.log.Append(a)
	if p.random.IntN(3) > 0 {
		<-ready
	}
}

// expect marks writes as in flight until the returned function is called.
func (p *player) expect(writes []write) (done func(error), ready <-chan struct{}) {
	p.locked(func() {
		p.pending = append(p.pending, writes...)
		for _, w := range writes {
			f := p.done.group(w.group).life
			if w.index > 0 {
				f.written[w.index] = append(f.written[w.index], w.entry)
				f.top = max(f.top, w.index)
			}
		}
	})
	told := make(chan struct{})
	return func(err error) {
		if err != nil && p.mayFail {
			close(told) // The writes stay pending.
			return
		} else if err != nil {
			p.t.Error(err)
		}
		p.locked(func() {
			for _, w := range writes {
				p.done.apply(w)
			}
			p.pending = p.pending[len(writes):]
		})
		close(told)
	}, told
}

// settle waits until all earlier appends have finished.
func (p *player) settle() {
	if err := await(p.log, Append{Group: 9}); err != nil && !p.mayFail {
		p.t.Fatal(err)
	}
}

func (p *player) release() {
	id := entry.GroupID(p.random.IntN(3))
	g := p.done.group(id)
	var list []uint64
	for _, i := range slices.Sorted(maps.Keys(g.entries)) {
		if p.transfers[id] != nil && i > g.committed() {
			break // These entries are not applied yet.
		}
		if i <= g.last-min(g.last, 3) && p.random.IntN(8) > 0 {
			list = append(list, i)
		}
	}
	p.locked(func() {
		for _, i := range list {
			g.released[i] = true
		}
	})
	p.log.Release(id, list...)
}

func (p *player) checkpoint() {
	id := entry.GroupID(p.random.IntN(3))
	g := p.done.group(id)
	if g.last <= g.floor.Index || p.transfers[id] != nil {
		return
	}
	i := g.last - p.random.Uint64N(min(4, g.last-g.floor.Index))
	at := entry.Position{Term: g.entries[i].term, Index: i}
	state := fmt.Sprintf("state of %d at %v in life %d", id, at, g.life.ordinal)
	p.locked(func() { p.states[fmt.Sprint(id, i)] = state })
	err := p.log.Checkpoint(id, at, func(w io.Writer) error {
		_, err := io.WriteString(w, state)
		return err
	})
	if err != nil && p.mayFail {
		p.locked(func() { g.tried = max(g.tried, i) })
		return
	} else if err != nil {
		p.t.Fatal(err)
	}
	wantCheckpoint(p.t, p.log, id, at.Term, at.Index, state)
	p.locked(func() { g.raise(at) })
}

func (p *player) reopen() {
	mustClose(p.t, p.log)
	p.rewritten += p.log.Stats().RewrittenBytes
	closed := filepath.Join(p.t.TempDir(), "closed") // Use a copy: writes must not bypass the simulated disk.
	p.locked(func() { p.files.kill(p.t, closed) })
	if d := p.differsAfterOpen(closed, p.done, nil); d != "" {
		p.t.Fatalf("after closing: %s", d)
	}
	var err error
	if p.log, err = open(p.dir, p.o, p.files); err != nil {
		p.t.Fatal(err)
	}
	p.releaseAgain()
	p.exact()
}

// releaseAgain repeats the releases from before the log was reopened.
func (p *player) releaseAgain() {
	for id, g := range p.done.groups {
		p.log.ReleaseExcept(id, func(i uint64) bool { _, there := g.entries[i]; return there && !g.released[i] })
		for i := range g.released {
			p.log.Release(id, i)
		}
	}
}

// exact checks that the log and the model have exactly the same live entries.
func (p *player) exact() {
	p.t.Helper()
	for id, g := range p.done.groups {
		var got []uint64
		p.log.LiveEntries(id, 0, g.last, func(i uint64) bool { got = append(got, i); return true })
		if want := g.live(); !slices.Equal(got, want) {
			p.t.Fatalf("group %d: the live entries are %v, want %v", id, got, want)
		}
	}
}

// failPower returns a hook that simulates a power failure before randomly chosen disk operations. All
// finished writes and a prefix of the pending writes must survive. The hook runs under files.mu.
func (p *player) failPower(random *rand.Rand) func(step, path string) error {
	return func(step, path string) error {
		if random.IntN(12) > 0 || p.t.Failed() {
			return nil
		}
		p.crashes++
		done := p.done.clone()
		dir := filepath.Join(p.t.TempDir(), "crash")
		if random.IntN(3) == 0 {
			p.files.kill(p.t, dir)
		} else {
			p.files.losePower(p.t, dir, random)
		}
		if d := p.differsAfterOpen(dir, done, slices.Clone(p.pending)); d != "" {
			p.t.Errorf("crash before %s %s: %s", step, path, d)
		}
		return os.RemoveAll(dir)
	}
}

// differsAfterOpen opens the log in dir. It compares the log with the given model plus some prefix
// of the pending writes.
func (p *player) differsAfterOpen(dir string, done *model, pending []write) string {
	l, err := open(dir, p.o, fastFiles)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = l.Close() }()
	if differs := done.advance(l, pending); differs != "" {
		return differs
	}
	for _, id := range l.Groups() {
		at, r, err := l.OpenCheckpoint(id)
		if errors.Is(err, ErrNoCheckpoint) {
			continue
		} else if err != nil {
			return err.Error()
		}
		b, err := io.ReadAll(r)
		if err := errors.Join(err, r.Close()); err != nil {
			return err.Error()
		}
		if want := p.states[fmt.Sprint(id, at.Index)]; string(b) != want {
			return fmt.Sprintf("the checkpoint contains %q, want %q", b, want)
		}
	}
	return ""
}

// advance applies pending writes to the model until it matches the log.
func (w *model) advance(l *Log, pending []write) string {
	differs := w.differs(l)
	for k := 0; differs != ""; k++ {
		if k == len(pending) {
			return differs
		}
		w.apply(pending[k])
		d := w.differs(l)
		if d == "" {
			break
		}
		differs += "; " + d
	}
	return ""
}

var twinSeeds = flag.Uint64("model.seeds", 6, "number of seeds for the comparison with the model")

func TestTheLogMatchesItsModelAcrossPowerFailures(t *testing.T) {
	t.Parallel()
	const steps = 300
	crashes, installed, forgotten, rewritten := 0, 0, 0, uint64(0)
	for seed := range testsupport.Size(*twinSeeds, 2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			p := &player{t: t, random: newRandom(t, seed), dir: filepath.Join(t.TempDir(), "log"), done: newModel(), states: map[string]string{}, transfers: map[entry.GroupID]*transfer{}}
			defer func() { installed, forgotten = installed+p.installed, forgotten+p.forgotten }()
			p.o = Options{SegmentBytes: small, SlackBytes: 2 * small}
			p.log, p.files = openFaulty(t, p.dir, p.o)
			p.files.hook(p.failPower(rand.New(rand.NewPCG(seed, 2))))
			for range steps {
				switch n := p.random.IntN(27); {
				case n < 14:
					p.append()
				case n < 17:
					p.settle()
					p.release()
				case n < 19:
					p.settle()
					p.checkpoint()
				case n < 25:
					p.transfer()
				case n < 26 && p.random.IntN(3) == 0:
					p.settle()
					p.forget()
				case n == 26 && p.random.IntN(5) == 0:
					p.settle()
					p.files.hook(nil)
					p.reopen()
					p.files.hook(p.failPower(rand.New(rand.NewPCG(seed, 3))))
				}
				if t.Failed() {
					break
				}
			}
			p.settle()
			if d := p.done.differs(p.log); d != "" {
				t.Fatalf("the log differs from the model: %s", d)
			}
			p.exact()
			mustClose(t, p.log)
			p.files.hook(nil)
			if report, err := Verify(p.dir); err != nil || len(report.Damaged) > 0 || report.TornBytes > 0 {
				t.Fatalf("Verify = %+v, %v, want no damage and no torn tail", report, err)
			}
			crashes += p.crashes
			rewritten += p.rewritten + p.log.Stats().RewrittenBytes
		})
	}
	t.Logf("%d crashes, %d checkpoints installed, %d groups forgotten, %d bytes rewritten", crashes, installed, forgotten, rewritten)
	if (rewritten == 0 || installed == 0 || forgotten == 0) && !t.Failed() {
		t.Error("want at least one compaction, one installed checkpoint and one forgotten group")
	}
}
