package log

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestDescribeSummarizesTheLog(t *testing.T) {
	dir := t.TempDir()
	if g, err := Describe(filepath.Join(dir, "missing")); err != nil || g != (Summary{Group: -1}) {
		t.Errorf("Describe without a log = %+v, %v, want an empty summary with Group = -1", g, err)
	}
	l := mustOpen(t, dir, Options{})
	id := l.Incarnation()
	look := func(want Summary) {
		t.Helper()
		g, err := Describe(dir)
		if g.Bytes == 0 {
			t.Error("Describe reports a size of 0 bytes")
		}
		g.Bytes = 0
		if err != nil || g != want {
			t.Errorf("Describe = %+v, %v; want %+v", g, err, want)
		}
	}
	look(Summary{Incarnation: id, InUse: true})
	mustClose(t, l)
	look(Summary{Incarnation: id, Group: -1})
	l = mustOpen(t, dir, Options{})
	l.Append(Append{Group: 2, Entries: entries(2, 1, 1, 3, 100)})
	mustClose(t, l)
	look(Summary{Incarnation: id, Group: 2})

	if err := os.Remove(filepath.Join(dir, incarnationName)); err != nil {
		t.Fatal(err)
	}
	if _, err := Describe(dir); !errors.Is(err, ErrDamaged) {
		t.Errorf("Describe of a log without its incarnation file returned %v, want ErrDamaged", err)
	}
}
