package transport

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// control calls f with the socket's file descriptor, if the socket has one.
func control(socket net.Conn, f func(fd int)) {
	if s, ok := innermost(socket).(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // Control fails if the socket is closed.
		}
	}
}

// hungUp reports whether the client has closed its end of the socket. It doesn't read, and works
// even if unread data is pending.
func hungUp(socket net.Conn) (gone bool) {
	control(socket, func(fd int) {
		// EPOLLRDHUP stands in for POLLRDHUP, which has the same value. Poll always reports POLLHUP
		// and POLLERR, so they need not be requested.
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.EPOLLRDHUP}}, 0)
		gone = err == nil && n > 0
	})
	return gone
}

// hangUp ends both directions of a socket. The bytes that have arrived can still be read.
func hangUp(socket net.Conn) {
	control(socket, func(fd int) { _ = unix.Shutdown(fd, unix.SHUT_RDWR) }) // Shutdown fails if the socket is already shut down.
}

// inspect asks the kernel about a TCP socket. It counts the unread bytes first, so all of them count as arrived.
func inspect(socket net.Conn) (s socketState) {
	control(socket, func(fd int) {
		unread, err := unix.IoctlGetUint32(fd, unix.SIOCINQ)
		if err != nil {
			return
		}
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}
		// If the client doesn't read, its host gets TCP window probes instead of data. Probes can be
		// minutes apart, so a single lost probe is ignored. Last_ack_recv and Last_data_sent are not
		// timestamps: they are the times since the last ack was received and the last data was sent.
		unanswered := info.Probes > 1 || (info.Retransmits > 0 && info.Last_ack_recv > info.Last_data_sent)
		s = socketState{known: true, unread: uint64(unread), arrived: info.Bytes_received, unanswered: unanswered}
	})
	return s
}

// maxUnsent bounds the output that the kernel holds for a client before it can send it, in bytes. By default that
// grows to 4 MiB for each client that stops reading, and counts towards a container's memory. Bytes in flight
// don't count, so a distant client keeps its rate.
const maxUnsent = 64 << 10

// boundUnsent applies maxUnsent.
func boundUnsent(socket net.Conn) {
	control(socket, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent) // Only TCP has this option.
	})
}
