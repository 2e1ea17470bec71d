//go:build unix

package bench

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// stopSignal and continueSignal pause a process, and let it go on.
var stopSignal, continueSignal os.Signal = syscall.SIGSTOP, syscall.SIGCONT

// diskBytes returns the size of a file's allocated blocks. A preallocated file counts in full. For a
// sparse file, only the written parts count.
func diskBytes(info fs.FileInfo) int64 {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return stat.Blocks * 512
	}
	return info.Size()
}

// raiseFileLimit raises the limit on open files to n, for this process and for the brokers that it
// starts. Exceeding the hard limit needs privileges.
func raiseFileLimit(n uint64) error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return fmt.Errorf("bench: file limit: %w", err)
	}
	if limit.Cur >= n {
		n = limit.Cur // Set the limit anyway: Go passes a raised limit to child processes only if it was set explicitly.
	}
	raised := syscall.Rlimit{Cur: n, Max: max(n, limit.Max)}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &raised); err != nil {
		return fmt.Errorf("bench: raise the file limit from %d to %d (try `ulimit -n`): %w", limit.Max, n, err)
	}
	return nil
}
