package log

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var (
	diskSeed  = flag.Uint64("disk.seed", 0, "run only this seed")
	diskSeeds = flag.Uint64("disk.seeds", 12, "number of seeds for the test with failing disks")
)

// faulty is a test driver that runs a log on a failing disk, across many restarts.
type faulty struct {
	player
	faults map[string]int // counts the faults that stopped the log, by name
}

// After a restart, a broker reports its whole log to other brokers as durable. So when a log
// reopens after a failed write or fsync, all its entries must be on the disk. The log must also
// still have every entry that it acknowledged before the failure.
func TestAllEntriesAreDurableAfterARestart(t *testing.T) {
	t.Parallel()
	faults := map[string]int{}
	first, last := uint64(1), testsupport.Size(*diskSeeds, 2)
	if *diskSeed > 0 {
		first, last = *diskSeed, *diskSeed
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			p := &faulty{faults: faults}
			p.player = player{t: t, random: newRandom(t, seed), done: newModel(), states: map[string]string{}, transfers: map[entry.GroupID]*transfer{}, mayFail: true}
			p.o = Options{SegmentBytes: small, SlackBytes: 2 * small}
			if p.random.IntN(4) == 0 {
				p.o.Fsync = []Policy{Interval, Never}[p.random.IntN(2)]
			}
			p.boot(filepath.Join(t.TempDir(), "0"))
			for range 12 {
				p.live()
				p.end()
			}
			mustClose(t, p.log)
		})
	}
	t.Logf("seeds %d to %d; faults that stopped the log: %v", first, last, faults)
	if len(faults) < 5 && last-first > 10 && !t.Failed() {
		t.Error("not every kind of fault occurred")
	}
}

// boot simulates a machine whose disk holds the content of dir, and starts the log on it.
func (p *faulty) boot(dir string) {
	p.dir, p.files = dir, newDisk(p.t, dir)
	p.files.mu.random = rand.New(rand.NewPCG(p.random.Uint64(), 1))
	p.start()
}

// start opens the log as a new process would, and checks that all of the log's data is on the disk.
func (p *faulty) start() {
	var err error
	if p.o.Fsync == Always {
		p.files.hook(p.failPower(p.random))
	}
	if p.log, err = open(p.dir, p.o, p.files); err != nil {
		p.t.Fatal(err)
	}
	p.files.hook(nil)
	if d := p.done.advance(p.log, p.pending); d != "" {
		p.t.Fatalf("acknowledged data is lost: %s, pending %+v", d, p.pending)
	}
	p.pending = nil
	for k := range 3 {
		lost, random := filepath.Join(p.t.TempDir(), "lost"), p.random
		if k == 0 {
			random = nil
		}
		p.locked(func() { p.files.losePower(p.t, lost, random) })
		if d := p.differsAfterOpen(lost, p.done.clone(), nil); d != "" {
			p.t.Fatal("the log has data that is not on the disk: ", d)
		}
	}
	p.releaseAgain()
}

// live is the life of one process: it runs random operations on the log. It returns early if the
// disk fails.
func (p *faulty) live() {
	fault := p.fault()
	for range 80 {
		switch n := p.random.IntN(20); {
		case n < 15:
			p.append()
		case n < 18:
			p.settle()
			p.release()
		default:
			p.settle()
			if p.log.Err() != nil {
				break
			}
			if p.random.IntN(4) == 0 {
				p.forget()
			} else {
				p.checkpoint()
			}
		}
		if p.log.Err() != nil {
			break
		}
	}
	p.settle()
	p.t.Logf("%s: %v", fault, p.log.Err())
	if p.log.Err() != nil {
		p.faults[fault]++
	}
}

// fault schedules a random disk fault and returns its name.
func (p *faulty) fault() string {
	after, kind := p.random.IntN(60), []string{"", "sync", "seal", "syncdir", "write", "store", "rename", "remove", "truncate", "full", "thin", "kill", "kill"}[p.random.IntN(13)]
	switch kind {
	case "":
	case "kill":
		p.files.hook(func(string, string) error {
			after--
			p.files.mu.killed = after < 0
			return nil
		})
	case "full", "thin":
		p.locked(func() { p.files.mu.room = room{limited: true, pages: after, thin: kind == "thin"} })
	default:
		p.files.hook(func(step, path string) error {
			if strings.TrimSuffix(step, " end") != kind {
				return nil
			}
			if after--; after > 0 {
				return nil
			}
			after = 1 + p.files.mu.random.IntN(3)
			return fmt.Errorf("%s %s: %w", step, path, syscall.EIO)
		})
	}
	return kind
}

// end stops the process, sometimes with a power failure, and starts the next process.
func (p *faulty) end() {
	var lost string
	always := p.o.Fsync == Always // With other policies, losing the page cache may lose acknowledged data.
	if always && p.random.IntN(3) == 0 {
		lost = filepath.Join(p.t.TempDir(), "left")
		p.locked(func() { p.files.losePower(p.t, lost, p.random) })
	}
	_ = p.log.Close() // Close returns the error that stopped the log.
	if lost != "" {
		p.boot(lost)
		return
	}
	if always && p.random.IntN(3) == 0 {
		p.files.evict(p.t)
	}
	for range p.random.IntN(3) { // Start on a disk that still fails.
		p.locked(func() { p.files.mu.killed = false })
		l, err := open(p.dir, p.o, p.files)
		if err == nil {
			_ = l.Close()
		} else if errors.Is(err, ErrDamaged) {
			p.t.Fatal(err)
		}
	}
	p.files.hook(nil)
	p.locked(func() { p.files.mu.room, p.files.mu.killed = room{}, false })
	p.start()
}
