package streamprotocol

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// cork makes the kernel hold back a socket's data, and send them in one packet with the end of the stream.
// A broker then finds both at once, as it does after a pause.
func cork(t *testing.T, socket *net.TCPConn) {
	t.Helper()
	raw, err := socket.SyscallConn()
	bt.Must(t, err)
	bt.Must(t, raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_CORK, 1) }))
	bt.Must(t, err)
}

func TestTheLateDeclareOfADeadClientLeavesTheNameToItsSuccessor(t *testing.T) {
	b := start(t)
	dead := b.login("guest")
	successor := b.publisher()
	successor.Call(proto.OK, proto.DeclarePublisher, two, "p", "s")

	socket := dead.Socket.(*net.TCPConn)
	cork(t, socket)
	dead.Send(proto.DeclarePublisher, uint32(1), one, "p", "s")
	bt.Must(t, socket.CloseWrite())
	dead.ExpectFields(proto.DeclarePublisher|proto.Response, uint32(1), proto.StreamUnavailable)
	dead.ExpectEnd()

	successor.Publish(two, 1, "a")
	expectFields(t, successor.Call(proto.OK, proto.QuerySequence, "p", "s"), uint64(1))
}
