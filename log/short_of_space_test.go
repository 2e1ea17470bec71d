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
