package listeners

import (
	"errors"
	"net"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAcceptEndsWhenTheSocketIsClosedFromBelow(t *testing.T) {
	socket, err := network.Real{}.Listen("127.0.0.1:0")
	testsupport.Must(t, err)
	l := newSuspendable(network.Real{}, socket)
	testsupport.Must(t, socket.Close())
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept returned %v, want net.ErrClosed", err)
	}
}
