package command

import (
	"os"
	"syscall"

	"golang.org/x/sys/windows"
)

// childAttributes puts a child into a process group of its own, so that a Ctrl-C at the console
// reaches only us, and Ctrl-Break can reach the child alone.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
}

// askToStop asks a process to end cleanly, as Ctrl-Break at its console would. Where there is no
// console it is killed, which loses nothing that was confirmed. Errors say that it has ended.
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
