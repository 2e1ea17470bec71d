package datadir

import (
	"errors"
	"io/fs"
	"log/slog"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/log"
)

var quiet = slog.New(slog.DiscardHandler)

// expectContent checks a file before and after a repair. Afterwards the file must be right without its shadow.
func expectContent(t *testing.T, d Directory, name, want string) {
	t.Helper()
	if got, err := d.read(name); string(got) != want {
		t.Errorf("%s reads as %q (%v), want %q", name, got, err, want)
	}
	testsupport.Must(t, d.Repair(quiet))
	file, err := files.ReadFile(d.Files, d.pathOf(name))
	if shadow, _ := d.readShadow(name); string(file) != want || string(shadow) != want {
		t.Errorf("after the repair, %s has %q (%v) and its shadow %q, want %q", name, file, err, shadow, want)
	}
}

func TestAFileAndItsShadowRepairEachOther(t *testing.T) {
	d := Directory{memdisk.New(1).Mount(), "/"}
	testsupport.Must(t, d.TrustShadows())
	for _, name := range shadowed {
		testsupport.Must(t, d.write(name, []byte("12\n34")))
		for _, path := range []string{d.pathOf(name), d.shadowOf(name)} {
			whole, err := files.ReadFile(d.Files, path)
			testsupport.Must(t, err)
			for k := range whole {
				flipped := []byte(string(whole))
				flipped[k] ^= 1
				for _, damaged := range [][]byte{flipped, whole[:k]} {
					testsupport.Must(t, files.WriteAtomically(d.Files, path, damaged))
					expectContent(t, d, name, "12\n34")
				}
			}
			testsupport.Must(t, d.Files.Remove(path))
			expectContent(t, d, name, "12\n34")
		}
	}
}

func TestAnOlderReleaseMayChangeFilesUntilTheShadowsCount(t *testing.T) {
	d := Directory{memdisk.New(1).Mount(), "/"}
	testsupport.Must(t, d.write(peersFile, []byte("ours")))
	testsupport.Must(t, files.WriteAtomically(d.Files, d.pathOf(peersFile), []byte("theirs")))
	testsupport.Must(t, d.writeShadow(replacementFile, []byte("interrupted")))
	expectContent(t, d, peersFile, "theirs")
	testsupport.Must(t, d.TrustShadows())
	expectContent(t, d, peersFile, "theirs")
	if got, err := d.read(replacementFile); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a file that was never written reads as %q (%v), want none", got, err)
	}
}

func TestAnUnreadableFileWithoutAShadowIsDamage(t *testing.T) {
	d := Directory{memdisk.New(1).Mount(), "/"}
	for _, name := range []string{stateFile, peersFile} {
		testsupport.Must(t, files.WriteAtomically(d.Files, d.pathOf(name), nil))
	}
	_, err := ReadMembers(d)
	testsupport.ExpectError(t, "reading the members", err, log.ErrDamaged)
	_, err = ReadIncarnations(d)
	testsupport.ExpectError(t, "reading the incarnations", err, log.ErrDamaged)
}
