package alarm

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Alarm sleeps with microsecond precision. Go's timers can be a millisecond late in an idle
// process, and that delay would count as broker latency.
type Alarm struct{ timer *os.File }

// New returns an alarm, which the caller must close.
func New() (*Alarm, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("alarm: timer: %w", err)
	}
	return &Alarm{os.NewFile(uintptr(fd), "timer")}, nil
}

// Sleep waits for d, which must be positive.
func (a *Alarm) Sleep(d time.Duration) error {
	raw, err := a.timer.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		failed = unix.TimerfdSettime(int(fd), 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil)
	})
	if err == nil {
		err = failed
	}
	if err == nil {
		var times [8]byte
		_, err = a.timer.Read(times[:])
	}
	if err != nil {
		return fmt.Errorf("alarm: timer: %w", err)
	}
	return nil
}

func (a *Alarm) Close() error { return a.timer.Close() }
