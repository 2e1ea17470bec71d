package procstat

import (
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Lock the main goroutine to the main thread, so that no test runs on that thread. One test needs its
// own thread to exit, and Go never ends the main thread.
func init() { runtime.LockOSThread() }

func cpuOfThisProcess(t *testing.T) time.Duration {
	t.Helper()
	usage, err := One(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	return usage.CPU
}

// The CPU time must be measured more finely than /proc/pid/stat does, because an idle broker uses
// less than one clock tick per second.
func TestCPUTimeIsFinerThanATick(t *testing.T) {
	last := cpuOfThisProcess(t)
	for range 1000 {
		next := cpuOfThisProcess(t)
		if grown := next - last; grown > 0 && grown < clockTick {
			return
		}
		last = next
	}
	t.Errorf("the CPU time grows in steps of %s or more, want finer steps", clockTick)
}

func TestCPUTimeIncludesExitedThreads(t *testing.T) {
	before := cpuOfThisProcess(t)
	spent, thread := make(chan time.Duration), 0
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread ends with its goroutine
		thread = unix.Gettid()
		start := cpuOfThisThread(t)
		for cpuOfThisThread(t)-start < 3*clockTick {
		}
		spent <- cpuOfThisThread(t) - start
	}()
	least := <-spent
	for unix.Tgkill(os.Getpid(), thread, 0) == nil {
		runtime.Gosched()
	}
	if got := cpuOfThisProcess(t) - before; got < least {
		t.Errorf("the process used %s of CPU time, want at least the %s that its exited thread used", got, least)
	}
}

func cpuOfThisThread(t *testing.T) time.Duration {
	var used unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &used); err != nil {
		t.Error(err)
		return time.Hour // ends the caller's busy loop
	}
	return time.Duration(used.Nano())
}
