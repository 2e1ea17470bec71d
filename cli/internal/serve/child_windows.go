package serve

import (
	"os"
	"syscall"

	"golang.org/x/sys/windows"
)

// childAttributes puts a child into a process group of its own, so that a Ctrl-C at the console
// reaches only the parent, and Ctrl-Break can be sent to the child alone.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
}

// askToStop sends Ctrl-Break to ask a process to exit cleanly. If there is no console, it kills the
// process instead, which loses no confirmed messages. An error from Kill means that the process has
// already exited.
func askToStop(p *os.Process) {
	if windows.GenerateConsoleCtrlEvent(windows.CTRL_BREAK_EVENT, uint32(p.Pid)) != nil {
		_ = p.Kill()
	}
}

// isRunning reports whether a process has not ended.
func isRunning(p *os.Process) bool {
	var state uint32
	err := p.WithHandle(func(handle uintptr) { state, _ = windows.WaitForSingleObject(windows.Handle(handle), 0) })
	return err == nil && state == uint32(windows.WAIT_TIMEOUT)
}
