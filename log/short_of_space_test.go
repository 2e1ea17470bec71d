package log

import (
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// withoutRoom is a disk with less than two segments free.
type withoutRoom struct{ files.System }

func (withoutRoom) FreeSpace(string) (int64, error) { return 300 << 10, nil }

func TestALogThatIsShortOfSpaceGivesItsDeadRecordsBack(t *testing.T) {
	isLive := func(index uint64) bool { return index%3 != 0 }
	for _, hasRoom := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var system files.System = memdisk.New(1).Mount()
			if !hasRoom {
				system = withoutRoom{system}
			}
			l := openWithBacklog(t, system)
			l.ReleaseExcept(1, isLive)
			l.SetShortOfSpace(false)
			synctest.Wait()
			before := l.Stats()
			l.SetShortOfSpace(true)
			synctest.Wait()
			freed := before.DiskBytes - l.Stats().DiskBytes
			if before.RewrittenBytes > 0 || (freed > 0) != hasRoom || l.Err() != nil {
				t.Errorf("the log copied %d bytes before the alarm, and then freed %d (error: %v); its disk has room: %v",
					before.RewrittenBytes, freed, l.Err(), hasRoom)
			}
			for index := uint64(1); index <= backlogEntries; index++ {
				if isLive(index) {
					wantEntry(t, l, 1, 1, index, backlogEntryBytes)
				}
			}
		})
	}
}

func TestALogCopiesEverythingOnlyIfThatEndsTheAlarm(t *testing.T) {
	const limit = 100 << 20
	for _, c := range []struct {
		name     string
		released uint64
		lack     int64
		ends     bool
	}{
		{"dead bytes in a sealed segment", backlogEntries - 4, backlogEntryBytes / 2, true},
		{"dead bytes in the newest segment", backlogEntries, backlogEntryBytes / 2, true},
		{"too few dead bytes", backlogEntries - 4, 2 * backlogEntryBytes, false},
		{"only the log's own records", 0, 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := memdisk.New(1)
			l := openWithBacklog(t, disk.Mount())
			l.ReleaseExcept(1, func(index uint64) bool { return index != c.released })
			synctest.Wait()
			disk.SetFree(limit - c.lack)
			l.SetFreeLimit(limit)
			for range 3 {
				l.SetShortOfSpace(true)
				synctest.Wait()
			}
			free, _ := l.FreeSpace()
			if copied := l.Stats().RewrittenBytes; (free >= limit) != c.ends || (copied > 0) != c.ends || l.Err() != nil {
				t.Errorf("%s: the log has copied %d bytes, and lacks %d (error: %v); want copies and the alarm's end: %v", c.name, copied, limit-free, l.Err(), c.ends)
			}
			mustClose(t, l)
			l, err := open(memoryDir, l.options, disk.Mount())
			if err != nil {
				t.Fatal(err)
			}
			defer mustClose(t, l)
			wantEntry(t, l, 1, 1, backlogEntries-1, backlogEntryBytes)
		})
	}
}
