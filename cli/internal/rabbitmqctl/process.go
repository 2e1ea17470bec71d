package rabbitmqctl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// procFile returns a file that describes a process, or "" if the system has no such file.
func procFile(pid int, name string) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name))
	return string(text)
}

// zombie matches the status of a process whose threads have all ended. Process 1 of a container often
// never reaps such a process.
var zombie = base.LazyRegexp(`(?s)\nState:\tZ.*\nThreads:\t[01]\n`)

func isRunning(pid int) bool {
	p, err := os.FindProcess(pid)
	if err != nil {
		return false
	}
	defer func() { _ = p.Release() }()
	return !errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone) && !zombie().MatchString(procFile(pid, "status"))
}

// exitTime limits the wait for a process that is not known to be a broker. If the broker runs in
// another container, its process id may belong to an unrelated process in this container.
const exitTime = 5 * time.Second

// watchExit returns a function that waits until the broker's process has ended. The caller checks the
// context afterwards.
// REQUIRES: the broker is not stopping yet. watchExit recognizes a broker by its command line, and a
// process loses its command line as it exits.
func watchExit(pid int) func(context.Context) {
	isBroker := strings.Contains(procFile(pid, "cmdline"), "\x00serve\x00")
	return func(ctx context.Context) {
		end := time.Now().Add(exitTime)
		for pid > 0 && isRunning(pid) && (isBroker || time.Now().Before(end)) && base.Sleep(ctx, startPoll/5) == nil {
		}
	}
}

// staleTime is how long the command "wait" tolerates a pid file whose process has ended. A crash
// leaves such a file behind, and a script may run the command before the new broker has replaced it.
const staleTime = 10 * time.Second

// watchPIDFile returns a function that reports whether the process in a pid file has ended. That
// function remembers the process, because rabbitmq-server deletes the file when the broker ends.
func watchPIDFile(path string) func() bool {
	pid, lastSeen := 0, time.Now()
	return func() bool {
		text, _ := os.ReadFile(path) // The file may not exist yet.
		if found, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			pid = found
		}
		if pid <= 0 || isRunning(pid) {
			lastSeen = time.Now()
		}
		return time.Since(lastSeen) > staleTime
	}
}
