//go:build unix

package command

import (
	"os"
	"runtime/debug"
	"syscall"
)

// abortOnCrash makes the process end with SIGABRT after a panic, a fatal runtime error or a
// watchdog's signal. By default Go exits with code 2 in these cases. In this program, code 2 means
// wrong usage, so a supervisor would not start the broker again.
//
// The process dumps core only with GOTRACEBACK=crash. A core dump holds messages and secrets, and
// may fill the data directory's disk. Also, the sockets stay open while the dump is written.
func abortOnCrash() {
	if os.Getenv("GOTRACEBACK") == "crash" {
		return
	}
	debug.SetTraceback("crash")
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_CORE, &limit) == nil {
		limit.Cur = min(limit.Max, 1)                      // A limit of 1 prevents the dump. With 0, Linux still pipes the dump to a collector.
		_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &limit) // This cannot fail: any value up to Max is allowed.
	}
}
