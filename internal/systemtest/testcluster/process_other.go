//go:build unix && !linux

package testcluster

import "syscall"

func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// awaitStop returns at once. Only faults that are injected on Linux need to wait for a stop.
func awaitStop(int) error { return nil }

// loopback returns the only loopback address that is sure to exist.
func loopback() string { return "127.0.0.1" }
