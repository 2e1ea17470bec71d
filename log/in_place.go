package log

import (
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// anchors knows the log's directories and open files, so that the log notices when they lose their names. It would
// otherwise go on confirming appends that no later Open can find, or write into another log's files.
type anchors struct {
	fixed []*files.Anchor
	tail  atomic.Pointer[files.Anchor] // the newest segment; the writer replaces it
}

func (a *anchors) open(system files.System, dir string) error {
	for _, name := range []string{"", segmentsName, checkpointsName, incarnationName} {
		anchor, err := files.NewAnchor(system, filepath.Join(dir, name))
		if err != nil {
			a.close()
			return err
		}
		a.fixed = append(a.fixed, anchor)
	}
	return nil
}

func (a *anchors) check(system files.System) error {
	for _, anchor := range a.fixed {
		if err := anchor.Check(system); err != nil {
			return err
		}
	}
	tail := a.tail.Load()
	if err := tail.Check(system); err != nil && a.tail.Load() == tail { // Compaction may drop a former tail.
		return err
	}
	return nil
}

func (a *anchors) close() {
	for _, anchor := range a.fixed {
		anchor.Close()
	}
}

// CheckInPlace stops the log, and returns the reason, if its directory or its newest segment was deleted or replaced.
// Call it about once a second, until Close. Checkpoint, Forget and Close call it themselves.
func (l *Log) CheckInPlace() error {
	err := l.anchors.check(l.files)
	if err != nil {
		err = fmt.Errorf("log: %w", err)
		l.fail(err)
	}
	return err
}
