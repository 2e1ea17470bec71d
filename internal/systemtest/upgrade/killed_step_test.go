package upgrade

import (
	"bytes"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/mirrormq/mirrormq/broker"
)

// copier copies a data directory after each step of the move of "half.moved", which is what a kill would leave of it.
type copier struct {
	t      *testing.T
	from   string
	copies []string
}

func (c *copier) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(`a step of a queue's move" queue=half.moved `)) {
		to := c.t.TempDir()
		if err := os.CopyFS(filepath.Join(to, filepath.Base(c.from)), stillImage(os.DirFS(c.from))); err != nil {
			c.t.Error(err)
		}
		c.copies = append(c.copies, to)
	}
	return len(line), nil
}

// stillImage reads a directory's files until two readings agree, because the broker's other jobs may be writing.
func stillImage(dir fs.FS) fstest.MapFS {
	for last := (fstest.MapFS{}); ; {
		image := fstest.MapFS{}
		err := fs.WalkDir(dir, ".", func(name string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() {
				image[name] = new(fstest.MapFile)
				image[name].Data, err = fs.ReadFile(dir, name)
			}
			return err
		})
		if err == nil && maps.EqualFunc(image, last, func(a, b *fstest.MapFile) bool { return bytes.Equal(a.Data, b.Data) }) {
			return image
		}
		last = image
	}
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
