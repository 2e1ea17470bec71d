package launch

import (
	"os/exec"
	"syscall"
)

// endWithParent is like ownGroup. The kernel also kills the child when the thread that has started it ends.
func endWithParent(cmd *exec.Cmd) {
	ownGroup(cmd)
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}
