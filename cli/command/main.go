package command

import (
	"os"
	"runtime"
	"strings"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/processors"
)

// The main goroutine stays on the first thread until Main has decided whether to re-execute the
// program. The brokers that "mirrormq cluster" starts rely on Linux's parent-death signal. That
// signal is configured per thread, and exec keeps only the setting of the thread that calls it.
func init() { runtime.LockOSThread() }

// Main executes the command line of this process and returns its exit code. A non-empty version
// overrides broker.BuildVersion.
func Main(version string) int {
	if version != "" {
		broker.BuildVersion = strings.TrimPrefix(version, "v") // Git tags begin with "v".
	}
	if len(os.Args) > 1 && (os.Args[1] == "serve" || os.Args[1] == "bench") {
		processors.CalmMonitor()
	}
	runtime.UnlockOSThread()
	abortOnCrash()
	return Run(exit.UntilSignal(), os.Args, os.Stdin, os.Stdout, os.Stderr)
}
