package testcluster

import (
	"fmt"
	"math/rand/v2"
	"syscall"

	"golang.org/x/sys/unix"
)

// attributes returns process attributes that make a broker die with this process, and that shield the
// broker from the terminal's Ctrl-C.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// awaitStop waits until a child has stopped after SIGSTOP. The signal stops each thread only when
// that thread is next scheduled, so until then a thread may still finish a write. awaitStop does not
// reap the child.
func awaitStop(pid int) error {
	for {
		err := unix.Waitid(unix.P_PID, pid, nil, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil)
		if err != unix.EINTR {
			return err
		}
	}
}

// loopback returns a random loopback address for one cluster, so that no other process takes a
// broker's port while the broker is down.
func loopback() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
}
