//go:build unix

package memdisk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// twin plays random operations on a file system. Two twins with one seed choose the same operations.
type twin struct {
	system files.System
	root   string
	random *rand.Rand
	opened [3]files.File
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// kind returns what a caller can tell of an error.
func kind(err error) string {
	for _, known := range []error{nil, io.EOF, fs.ErrNotExist, fs.ErrExist, fs.ErrClosed, files.ErrLocked, syscall.ENOTDIR} {
		if errors.Is(err, known) {
			return fmt.Sprint(known)
		}
	}
	return "another error"
}

func (w *twin) path() string {
	return filepath.Join(w.root, pick(w.random, "a", "a", "b", "b", "d/a", "d/e/a"))
}

func (w *twin) directory() string { return filepath.Join(w.root, pick(w.random, "d", "d/e", "a/x")) }

// onNames returns the operation and its outcome as a text.
func (w *twin) onNames() string {
	switch w.random.IntN(8) {
	case 0:
		return "rename " + kind(w.system.Rename(w.path(), filepath.Join(w.root, pick(w.random, "b", "c", "d/a"))))
	case 1:
		return "remove " + kind(w.system.Remove(pick(w.random, w.path(), w.directory())))
	case 2:
		return "mkdir " + kind(w.system.MkdirAll(filepath.Join(w.root, pick(w.random, "d", "d/e")), 0o700))
	case 3:
		entries, err := w.system.ReadDir(pick(w.random, w.root, w.directory()))
		return fmt.Sprint("list ", entries, kind(err))
	case 4:
		content, err := files.ReadFile(w.system, w.path())
		return fmt.Sprintf("content %x %s", content, kind(err))
	}
	flag := pick(w.random, os.O_RDONLY, os.O_WRONLY, os.O_RDWR, os.O_RDWR|os.O_TRUNC)
	flag |= pick(w.random, 0, os.O_CREATE, os.O_CREATE|os.O_EXCL)
	f, err := w.system.OpenFile(w.path(), flag, 0o600)
	if err == nil {
		slot := w.random.IntN(len(w.opened))
		w.close(slot)
		w.opened[slot] = f
	}
	return "open " + kind(err)
}

func (w *twin) close(slot int) {
	if f := w.opened[slot]; f != nil {
		_ = f.Close() // The file may be closed already.
	}
}

func (w *twin) onFile(f files.File) string {
	at := pick(w.random, w.random.Int64N(3000), w.random.Int64N(4)*sectorBytes)
	b := make([]byte, 1+w.random.IntN(1500))
	for i := range len(b) * w.random.IntN(2) {
		b[i] = byte(w.random.Uint32())
	}
	var n int
	var err error
	op := pick(w.random, "read", "read at", "write", "write at", "seek", "truncate", "stat", "lock", "close")
	switch op {
	case "read":
		n, err = f.Read(b)
	case "read at":
		n, err = f.ReadAt(b, at)
	case "write":
		n, err = f.Write(b)
	case "write at":
		n, err = f.WriteAt(b, at)
	case "seek":
		at, err = f.Seek(at, pick(w.random, io.SeekStart, io.SeekCurrent, io.SeekEnd))
	case "truncate":
		err = f.Truncate(at)
	case "stat":
		var info fs.FileInfo
		if info, err = f.Stat(); err == nil {
			return fmt.Sprint(op, info.Name(), info.Size(), info.Mode())
		}
	case "lock": // flock gives up a lock that it fails to convert, so each file asks for one kind only.
		if _, err = f.Stat(); err == nil {
			err = f.Lock(f == w.opened[0] || f == w.opened[1])
		}
	case "close":
		err = f.Close()
	}
	return fmt.Sprintf("%s %d %x %s", op, at, b[:n], kind(err))
}

func (w *twin) step() string {
	if f := pick(w.random, w.opened[:]...); f != nil && w.random.IntN(3) > 0 {
		return w.onFile(f)
	}
	return w.onNames()
}

func TestTheDiskAnswersAsTheRealOneDoes(t *testing.T) {
	const seed = 1
	system := &twin{system: files.OS, root: t.TempDir(), random: rand.New(rand.NewPCG(seed, 0))}
	ours := &twin{system: New(0).Mount(), root: "/", random: rand.New(rand.NewPCG(seed, 0))}
	for step := range 10_000 {
		if got, want := ours.step(), system.step(); got != want {
			t.Fatalf("step %d gave %q, want %q", step, got, want)
		}
	}
	for slot := range system.opened {
		system.close(slot)
	}
}
