package log

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestACondemnedLogIsDamagedForEveryReader(t *testing.T) {
	const reason = "the leader has more"
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{})
	testsupport.Must(t, l.Condemn(reason))
	mustClose(t, l)
	testsupport.ExpectText(t, "Open", wantDamage(t, dir).Reason, reason)
	_, err := Describe(dir)
	testsupport.ExpectError(t, "Describe", err, ErrDamaged)
	report, err := Verify(dir)
	testsupport.Must(t, err)
	testsupport.ExpectText(t, "Verify", fmt.Sprint(report.Damaged), reason)
}

// With a new incarnation, the next start would take the directory for that of a new member.
func TestALostLogGetsNoNewIncarnation(t *testing.T) {
	for what, mustExist := range map[string]bool{"a member's log": true, "a log that has left its synced end": false} {
		dir := t.TempDir()
		if !mustExist {
			mustWrite(t, filepath.Join(dir, syncedEndName), appendSlot(nil, 1, 1))
		}
		_, err := Open(dir, Options{MustExist: mustExist})
		testsupport.ExpectError(t, "opening "+what, err, ErrDamaged)
		_, err = os.Stat(filepath.Join(dir, incarnationName))
		testsupport.ExpectError(t, "the incarnation of "+what, err, fs.ErrNotExist)
	}
}
