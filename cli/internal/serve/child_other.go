//go:build unix && !linux

package serve

import "syscall"

// childAttributes puts a child into its own process group, so that Ctrl-C at the terminal reaches
// only the parent. Unlike on Linux, the child survives if the parent dies.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
