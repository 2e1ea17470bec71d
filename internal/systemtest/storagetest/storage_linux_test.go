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
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/log"
)

var (
	rounds = flag.Int("rounds", 0, "rounds of each disk fault; 0 skips the tests")
	seed   = flag.Uint64("seed", 0, "seed for the moments at which the disk fills up; 0 picks a random seed")
)

// start starts a broker on a device.
func start(t *testing.T, d *device) *testcluster.Solo {
	t.Helper()
	return testcluster.StartSolo(t, data(d.dir), testcluster.LoadConfig{Queue: "storage", Window: 20, Seed: *seed}, "--disk-free-limit", "1")
}

// data returns the data directory below a mount point.
func data(dir string) string { return filepath.Join(dir, "data") }

func TestConfirmedMessagesSurviveAFullDisk(t *testing.T) {
	if *rounds == 0 {
		t.Skip("skipped: make suite NAME=storage runs it")
	}
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("seed %d", *seed)
	for name, ballast := range map[string]func(*device) string{
		"on the device":      func(d *device) string { return filepath.Join(d.room, "ballast") },
		"in the file system": func(d *device) string { return filepath.Join(d.dir, "ballast") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			play(t, ballast)
		})
	}
}

// While the file system is full, publishers are blocked, and consumers free up space by acking
// messages. A broker can also restart on the full file system.
func TestConsumersDrainAFullFileSystem(t *testing.T) {
	if *rounds == 0 {
		t.Skip("skipped: make suite NAME=storage runs it")
	}
	for name, killed := range map[string]bool{"without a restart": false, "after a restart": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDevice(t)
			b := start(t, d)
			b.Check(b.Publish(0, 400, 38000))
			kept := filepath.Join(data(d.dir), "log", "wal", "spare-release")
			wait.Until(t, "the log's reserve of disk space", func() error { _, err := os.Stat(kept); return err })
			// Pause the broker. Otherwise it would free its reserved disk space while the test fills the disk,
			// and the file that fills the disk would take that space too. Keep the pause short: after a long one
			// the broker writes an election to its log, perhaps before it has freed the space.
			b.Check(fill(filepath.Join(d.dir, "most"), 4<<20))
			b.Check(errors.Join(b.Suspend(true), fill(filepath.Join(d.dir, "ballast"), 0), b.Suspend(false)))
			wait.For(t, "the log to free its reserve", func() bool { _, err := os.Stat(kept); return err != nil })
			if killed {
				b.Check(fill(filepath.Join(d.dir, "more"), 0))
				b.Kill()
				b.Start(data(d.dir))
			}
			b.Judge()
		})
	}
}

// play runs rounds in which a file takes all the free space. The function ballast returns that file's
// path.
func play(t *testing.T, ballast func(*device) string) {
	random := rand.New(rand.NewPCG(*seed, 1))
	d := newDevice(t)
	b := start(t, d)
	for round := range *rounds {
		b.Check(b.Publish(0, 200, 1000))
		b.Check(d.settle())
		exited := b.MayExit()
		b.Check(fill(ballast(d), random.Int64N(3<<20)))
		flood(t, b, exited)
		if random.IntN(2) == 0 { // A supervisor would restart the broker at once.
			b.TryStart(data(d.dir))
		}
		b.Check(os.Remove(ballast(d)))
		b.Start(data(d.dir))
		b.Check(b.Publish(0, 50, 500))
		t.Logf("round %d: %d messages are confirmed", round, b.Counts().Confirmed)
		compare(t, d, b)
		b.Start(data(d.dir))
	}
}

// flood publishes until the broker exits for lack of space.
func flood(t *testing.T, b *testcluster.Solo, exited <-chan struct{}) {
	t.Helper()
	var clients sync.WaitGroup
	for p := range testcluster.SoloPublishers {
		clients.Go(func() { _ = b.Publish(p, 0, 8000) }) // Fails when the broker exits.
	}
	select {
	case <-exited:
	case <-time.After(wait.Patience):
		b.Kill()
		t.Error("the broker keeps running on a full disk, want it to exit")
	}
	clients.Wait()
	if said := b.Said(); !strings.Contains(said, "no space left on device") && !strings.Contains(said, "input/output error") {
		t.Errorf("the broker did not log why it exited:\n%s", said)
	}
}

// compare copies the device and kills the broker. It checks that the copy has every record that the log
// counts as durable, and every confirmed message.
func compare(t *testing.T, d *device, b *testcluster.Solo) {
	t.Helper()
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	b.Check(b.Suspend(true))
	b.Check(d.copyTo(image))
	b.Kill()
	mountImage(t, image, dir)
	claimed, there := durable(t, d.dir), records(t, dir)
	missing := 0
	for _, r := range claimed {
		if !there[r] {
			missing++
		}
	}
	if missing > 0 {
		t.Errorf(systemtest.BrokenPromise+"the log counts %d records as durable, and the device lacks %d", len(claimed), missing)
	} else if len(claimed) == 0 {
		t.Error("the log counts no record as durable, want some")
	}
	defer b.Kill()
	b.Start(data(dir))
	b.Judge()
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
