package handover

import (
	"bytes"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// slowDisk tells the test of each fsync, and waits for its result.
type slowDisk struct {
	bytes.Buffer
	syncing chan struct{}
	result  chan error
}

func newSlowDisk() *slowDisk {
	return &slowDisk{syncing: make(chan struct{}), result: make(chan error)}
}

func (d *slowDisk) Sync() error {
	d.syncing <- struct{}{}
	return <-d.result
}

func TestMessagesAreSafeOnlyAfterAnFsyncThatTheyShare(t *testing.T) {
	disk, entries := newSlowDisk(), 0
	f := newFile(disk, func() error { entries++; return nil }, func(err error) { t.Error(err) })
	defer f.Close()
	var safe atomic.Int64
	put := func() { testsupport.Must(t, f.Put(t.Context(), []byte("m\n"), func() { safe.Add(1) })) }
	expect := func(when string, want int64) {
		t.Helper()
		if got := safe.Load(); got != want {
			t.Errorf("%s, %d messages are safe, want %d", when, got, want)
		}
	}
	put()
	<-disk.syncing
	for range 100 {
		put()
	}
	expect("during the first fsync", 0)
	disk.result <- nil
	<-disk.syncing
	expect("during the second fsync", 1)
	if disk.Len() != 202 {
		t.Errorf("%d bytes were written before the second fsync, want 202", disk.Len())
	}
	disk.result <- nil
	testsupport.Must(t, f.Flush())
	expect("at the end", 101)
	if entries != 1 {
		t.Errorf("the directory was synced %d times, want once", entries)
	}
}

func TestNothingIsSafeAfterAFailedFsync(t *testing.T) {
	disk, failures := newSlowDisk(), make(chan error, 2)
	f := newFile(disk, nil, func(err error) { failures <- err })
	defer f.Close()
	put := func() error {
		return f.Put(t.Context(), []byte("m\n"), func() { t.Error("BROKEN PROMISE: a message is safe without an fsync") })
	}
	testsupport.Must(t, put())
	<-disk.syncing
	testsupport.Must(t, put())
	disk.result <- syscall.EIO
	for _, err := range []error{<-failures, f.Flush(), put()} {
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("got %v, want the error of the fsync", err)
		}
	}
}
