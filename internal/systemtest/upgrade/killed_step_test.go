package upgrade

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
)

// copier copies a data directory after each step of a queue's move, which is what a kill would leave of it.
type copier struct {
	t      *testing.T
	from   string
	copies []string
}

func (c *copier) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("a step of a queue's move")) {
		to := c.t.TempDir()
		if err := os.CopyFS(filepath.Join(to, filepath.Base(c.from)), os.DirFS(c.from)); err != nil {
			c.t.Error(err)
		}
		c.copies = append(c.copies, to)
	}
	return len(line), nil
}

func TestAMoveOf060EndsWholeAfterAKillAtEachStep(t *testing.T) {
	const name = "testdata/957cd180/killed"
	t.Parallel()
	m, err := readManifest(name + ".json")
	must(t, err)
	dir := t.TempDir()
	must(t, unpack(name+".tar.gz", dir))
	recordStop(t, dir, m.Ended)
	config := configOf(dir, m.Brokers[0], m.Ended.Add(soon))
	steps := &copier{t: t, from: config.Data}
	config.Logger = slog.New(slog.NewTextHandler(steps, &slog.HandlerOptions{Level: slog.LevelDebug}))
	b, err := broker.Start(t.Context(), config)
	must(t, err)
	must(t, b.Stop(t.Context()))
	if len(steps.copies) < 5 {
		t.Fatalf("the move took %d steps, want at least 5", len(steps.copies))
	}
	for _, killed := range steps.copies {
		c, stop := serve(t, killed, m, m.Ended.Add(soon))
		r := newReader(t, m, c)
		for _, moving := range m.Moving {
			r.read(0, r.queue("/", moving))
		}
		stop()
	}
}
