package storagetest

import (
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/log"
)

var (
	rounds = flag.Int("rounds", 0, "rounds of each disk fault; 0 skips the tests")
	seed   = flag.Uint64("seed", 0, "seed for the moments at which the disk fills up; 0 picks a random seed")
)

// publishers is the number of concurrent publishers. There are several, so that one fsync covers
// publishes from more than one client.
const publishers = 3

func TestConfirmedMessagesSurviveAFullDisk(t *testing.T) {
	if *rounds == 0 {
		t.Skip("skipped: make storage runs it")
	}
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("seed %d", *seed)
	binary := systemtest.Binary(t)
	for name, ballast := range map[string]func(*device) string{
		"on the device":      func(d *device) string { return filepath.Join(d.room, "ballast") },
		"in the file system": func(d *device) string { return filepath.Join(d.dir, "ballast") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			play(t, binary, ballast)
		})
	}
}

// While the file system is full, publishers are blocked, and consumers free up space by acking
// messages. A broker can also restart on the full file system.
func TestConsumersDrainAFullFileSystem(t *testing.T) {
	if *rounds == 0 {
		t.Skip("skipped: make storage runs it")
	}
	binary := systemtest.Binary(t)
	for name, killed := range map[string]bool{"without a restart": false, "after a restart": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d, l := newDevice(t), &ledger{}
			l.mu.confirmed = map[string]bool{}
			b := mustStart(t, binary, d.dir)
			if err := l.publish(b.url, 400, 80000); err != nil {
				t.Fatal(err)
			}
			kept := filepath.Join(d.dir, "data", "log", "wal", "spare-release")
			await(t, func() bool { _, err := os.Stat(kept); return err == nil })
			// Pause the broker. Otherwise it would free its reserved disk space while the test fills the disk,
			// and the file that fills the disk would take that space too.
			if err := errors.Join(b.pause(), fill(filepath.Join(d.dir, "ballast"), 0), b.resume()); err != nil {
				t.Fatal(err)
			}
			await(t, func() bool { _, err := os.Stat(kept); return err != nil })
			if killed {
				if err := fill(filepath.Join(d.dir, "more"), 0); err != nil {
					t.Fatal(err)
				}
				b.kill()
				b = mustStart(t, binary, d.dir)
			}
			if n, err := l.missing(b.url); err != nil || n > 0 {
				b.kill()
				t.Fatalf("of %d confirmed messages, %d were not delivered: %v\n%s", l.count(), n, err, b.output)
			}
		})
	}
}

// await waits until a condition holds.
func await(t *testing.T, so func() bool) {
	t.Helper()
	deadline := time.After(patience)
	for !so() {
		select {
		case <-deadline:
			t.Fatalf("the condition is still false after %v", patience)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// play runs rounds in which a file takes all the free space. The function ballast returns that file's
// path.
func play(t *testing.T, binary string, ballast func(*device) string) {
	random := rand.New(rand.NewPCG(*seed, 1))
	d, l := newDevice(t), &ledger{}
	l.mu.confirmed = map[string]bool{}
	b := mustStart(t, binary, d.dir)
	for round := range *rounds {
		if err := l.publish(b.url, 200, 2000); err != nil {
			t.Fatal(err)
		}
		if err := d.settle(); err != nil {
			t.Fatal(err)
		}
		if err := fill(ballast(d), random.Int64N(3<<20)); err != nil {
			t.Fatal(err)
		}
		flood(t, b, l)
		before := l.count()
		if random.IntN(2) == 0 { // A supervisor would restart the broker at once.
			if again, ready := start(t, binary, d.dir); ready {
				again.kill()
			}
		}
		if err := os.Remove(ballast(d)); err != nil {
			t.Fatal(err)
		}
		b = mustStart(t, binary, d.dir)
		if err := l.publish(b.url, 50, 1000); err != nil {
			t.Fatal(err)
		}
		t.Logf("round %d: %d messages were confirmed before the restart, and %d after it", round, before, l.count()-before)
		if err := b.pause(); err != nil {
			t.Fatal(err)
		}
		compare(t, d, binary, b, l)
		b = mustStart(t, binary, d.dir)
	}
}

// flood publishes until the broker exits for lack of space.
func flood(t *testing.T, b *broker, l *ledger) {
	t.Helper()
	var clients sync.WaitGroup
	for range publishers {
		clients.Go(func() { _ = l.publish(b.url, 1<<20, 16000) }) // Fails when the broker exits.
	}
	select {
	case <-b.exited:
	case <-time.After(patience):
		b.kill()
		t.Errorf("the broker keeps running on a full disk, want it to exit:\n%s", b.output)
	}
	clients.Wait()
	if said := b.output.String(); !strings.Contains(said, "no space left on device") && !strings.Contains(said, "input/output error") {
		t.Errorf("the broker did not log why it exited:\n%s", said)
	}
}

// compare kills a paused broker. It checks that the device has every record that the log counts as
// durable, and every confirmed message.
func compare(t *testing.T, d *device, binary string, b *broker, l *ledger) {
	t.Helper()
	base := t.TempDir()
	image, dir := filepath.Join(base, "image"), filepath.Join(base, "disk")
	if err := d.copyTo(image); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	b.kill()
	mountImage(t, image, dir)
	claimed, there := durable(t, d.dir), records(t, dir)
	missing := 0
	for _, r := range claimed {
		if !there[r] {
			missing++
		}
	}
	if missing > 0 || len(claimed) == 0 {
		t.Errorf("the log counts %d records as durable and the device lacks %d, want some records and none missing", len(claimed), missing)
	}
	other := mustStart(t, binary, dir)
	defer other.kill()
	n, err := l.missing(other.url)
	if err != nil || n > 0 {
		t.Errorf("%d messages were confirmed and the device lacks %d (error: %v), want none missing", l.count(), n, err)
	}
}

// inspect calls fn for each record of a broker's log.
func inspect(t *testing.T, dir string, fn func(log.RecordInfo)) {
	t.Helper()
	err := log.Inspect(filepath.Join(dir, "data", "log"), func(r log.RecordInfo) error {
		r.File = filepath.Base(r.File)
		fn(r)
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func records(t *testing.T, dir string) map[log.RecordInfo]bool {
	all := map[log.RecordInfo]bool{}
	inspect(t, dir, func(r log.RecordInfo) { all[r] = true })
	return all
}

// durable returns the records that precede the log's last record of the kind "synced".
func durable(t *testing.T, dir string) []log.RecordInfo {
	var all []log.RecordInfo
	synced := 0
	inspect(t, dir, func(r log.RecordInfo) {
		if r.Kind == "synced" {
			synced = len(all)
		}
		all = append(all, r)
	})
	return all[:synced]
}
