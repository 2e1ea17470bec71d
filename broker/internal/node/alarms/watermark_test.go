package alarms

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

func TestTheAlarmFollowsAChangedMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const large, small = 1 << 40, 1 << 10
		memory := int64(large)
		m := New(Config{
			Files: files.OS, Data: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
			MemoryLimit: large / 2, MemoryShare: 0.5, Memory: func() int64 { return memory },
		})
		m.DelayReserve(true) // There is no log.
		expect := func(size, watermark int64, alarm bool) {
			t.Helper()
			memory = size
			<-time.After(followInterval)
			m.check()
			if r := m.Resources(); r.MemoryLimit != watermark || r.MemoryAlarm != alarm {
				t.Errorf("with %d bytes, the watermark is %d and the alarm %v, want %d and %v", size, r.MemoryLimit, r.MemoryAlarm, watermark, alarm)
			}
		}
		expect(small, small/2, true)
		expect(0, small/2, true) // The size is unknown.
		expect(large, large/2, false)
		m.SetMemoryLimit(large/4, 0.25)
		expect(2*large, large/2, false)
		m.SetMemoryLimit(large, 0)
		expect(small, large, false)
	})
}
