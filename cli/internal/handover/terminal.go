package handover

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// maxStages is the number of commands through which MayReachTerminal follows a pipeline.
const maxStages = 8

// MayReachTerminal reports whether text that is written to w may appear on a terminal, where it would mix with a
// progress line. On Linux it follows a pipeline to its last command. Elsewhere it returns true for every pipe.
func MayReachTerminal(w io.Writer) bool {
	f, mode := modeOf(w)
	switch {
	case mode.IsRegular():
		return false
	case mode&fs.ModeDevice != 0:
		return ui.IsTerminal(w)
	case mode&fs.ModeNamedPipe == 0:
		return true
	}
	target, _ := os.Readlink(descriptorPath(f))
	for range maxStages {
		if !strings.HasPrefix(target, "pipe:") {
			break
		}
		target = outputOfReader(target)
	}
	isPath := strings.HasPrefix(target, "/")
	return !isPath || (strings.HasPrefix(target, "/dev/") && target != os.DevNull)
}

// outputOfReader returns the standard output of a process whose standard input is the given pipe, or "". Both are
// spelled as the links in /proc are.
func outputOfReader(pipe string) string {
	inputs, _ := filepath.Glob("/proc/[0-9]*/fd/0") // The pattern is valid.
	for _, input := range inputs {
		if target, _ := os.Readlink(input); target == pipe {
			output, _ := os.Readlink(filepath.Join(filepath.Dir(input), "1"))
			return output
		}
	}
	return ""
}
