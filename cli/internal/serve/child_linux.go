package serve

import "syscall"

// childAttributes puts a child into its own process group, so that Ctrl-C at the terminal reaches
// only the parent. It also asks the kernel to kill the child if the parent dies for any reason.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
