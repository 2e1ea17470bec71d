//go:build unix

package launch

import (
	"os"
	"os/exec"
	"syscall"
)

// ownGroup gives the child its own process group. Ctrl-C at the terminal then reaches only the
// parent, and one signal can stop the child with all its descendants.
func ownGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

// terminateGroup and killGroup ignore errors, because the only possible error is that the group has
// already exited.
func terminateGroup(p *os.Process) { _ = syscall.Kill(-p.Pid, syscall.SIGTERM) }

func killGroup(p *os.Process) { _ = syscall.Kill(-p.Pid, syscall.SIGKILL) }
