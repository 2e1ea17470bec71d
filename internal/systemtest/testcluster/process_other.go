//go:build unix && !linux

package testcluster

import "syscall"

func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// awaitStop returns at once. Only fault injection on Linux needs to wait until a process has stopped.
func awaitStop(int) error { return nil }

// loopback returns the only loopback address that is sure to exist.
func loopback() string { return "127.0.0.1" }
