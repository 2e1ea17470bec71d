package testcluster

import (
	"os"
	"syscall"
)

// Windows has no signals to pause and resume a process. Sending these placeholders fails.
var pauseSignal, resumeSignal = os.Interrupt, os.Interrupt

func attributes() *syscall.SysProcAttr { return nil }

func awaitStop(int) error { return nil }

func loopback() string { return "127.0.0.1" }
