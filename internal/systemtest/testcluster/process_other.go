//go:build unix && !linux

package testcluster

import "syscall"

func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// awaitStop does not wait: the faults that depend on it run only on Linux.
func awaitStop(int) error { return nil }

// loopback returns the only loopback address that is sure to exist.
func loopback() string { return "127.0.0.1" }
