package handover

import (
	"os"

	"golang.org/x/sys/unix"
)

// unread returns 0 if the reader has read all that was written. For TCP it means only that the other host has it.
func (p *pipe) unread() (int, error) {
	if !p.isSocket {
		n, err := unix.IoctlGetUint32(p.fd, unix.TIOCINQ) // FIONREAD. The bytes stay in a pipe without a reader.
		return int(n), os.NewSyscallError("ioctl", err)
	}
	n, err := unix.IoctlGetUint32(p.fd, unix.SIOCOUTQ)
	// A socket drops the unread bytes when its reader quits, but sets its error before that.
	if n == 0 && p.poll(0)&unix.POLLERR != 0 {
		return 0, ErrReaderQuit
	}
	return int(n), os.NewSyscallError("ioctl", err)
}

// capacityOf returns how many bytes a pipe can hold.
func capacityOf(fd int) int {
	bytes, _ := unix.FcntlInt(uintptr(fd), unix.F_GETPIPE_SZ, 0) // A socket has no such capacity.
	return bytes
}

// setCapacity fails for a socket, for a pipe that holds more, and above the user's limit. That only costs time.
func setCapacity(fd, bytes int) { _, _ = unix.FcntlInt(uintptr(fd), unix.F_SETPIPE_SZ, bytes) }
