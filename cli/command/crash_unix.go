//go:build unix

package command

import (
	"os"
	"runtime/debug"
	"syscall"
)

// abortOnCrash makes the process end with SIGABRT after a panic, a fatal runtime error or a
// watchdog's signal. By default Go exits with code 2, which means wrong usage here, so a supervisor
// would not start the broker again.
//
// The process dumps core only with GOTRACEBACK=crash. A core holds messages and secrets, may fill
// the data directory's disk, and keeps the sockets open while it is written.
func abortOnCrash() {
	if os.Getenv("GOTRACEBACK") == "crash" {
		return
	}
	debug.SetTraceback("crash")
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_CORE, &limit) == nil {
		limit.Cur = min(limit.Max, 1)                      // With 0, Linux still pipes the core to a collector.
		_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &limit) // Any value up to Max is allowed.
	}
}
