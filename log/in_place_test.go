//go:build !windows

package log

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestALogWritesNothingIntoTheDirectoryThatHasReplacedItsOwn(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	l := mustOpen(t, dir, Options{})
	fill(t, l, 1, 1, 1, 3, 300)
	testsupport.Must(t, l.CheckInPlace())
	testsupport.Must(t, errors.Join(os.Rename(dir, dir+".old"), os.CopyFS(dir, os.DirFS(dir+".old"))))
	segment := filepath.Join(dir, segmentsName, segmentName(1))
	before, err := os.ReadFile(segment)
	testsupport.Must(t, err)

	err = l.Checkpoint(1, entry.Position{Term: 1, Index: 3}, func(io.Writer) error { return nil })
	testsupport.ExpectError(t, "a checkpoint", err, files.ErrDisplaced)
	testsupport.ExpectError(t, "an append", await(l, Append{Group: 1, Entries: entries(1, 1, 4, 1, 24)}), files.ErrDisplaced)
	testsupport.ExpectError(t, "Close", l.Close(), files.ErrDisplaced)
	if after, err := os.ReadFile(segment); string(after) != string(before) {
		t.Errorf("the other segment has %d bytes (error: %v), want its former %d", len(after), err, len(before))
	}
}

func TestALogNoticesTheLossOfItsNewestSegment(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{})
	testsupport.Must(t, os.Remove(filepath.Join(dir, segmentsName, segmentName(1))))
	testsupport.ExpectError(t, "the check", l.CheckInPlace(), files.ErrDisplaced)
}

func TestDescribeFollowsLinkedDirectories(t *testing.T) {
	dir, volume := t.TempDir(), t.TempDir()
	testsupport.Must(t, errors.Join(os.Mkdir(filepath.Join(volume, files.LostAndFound), 0), os.Symlink(volume, filepath.Join(dir, segmentsName))))
	l := mustOpen(t, dir, Options{})
	fill(t, l, 1, 1, 1, 100, 300)
	mustClose(t, l)
	if found, err := Describe(dir); found.Bytes < 100*300 {
		t.Errorf("Describe finds %d bytes (error: %v), want at least those of the entries", found.Bytes, err)
	}
}
