package handover

import (
	"errors"
	"io"
	"io/fs"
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

// AwaitHandover waits until r can be read, and reports whether an Output has written that input. It tells so by the
// capacity of the pipe, which an Output keeps until its message is read.
func AwaitHandover(r io.Reader) bool {
	f, mode := modeOf(r)
	if mode&fs.ModeNamedPipe == 0 {
		return false
	}
	readable := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(readable, -1); !errors.Is(err, unix.EINTR) {
			break // The read reports any other error.
		}
	}
	capacity := capacityOf(int(f.Fd()))
	return capacity == os.Getpagesize() || capacity == widePipe
}
