package transport

import (
	"crypto/tls"
	"io"
	"net"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestHungUp(t *testing.T) {
	certificate := testcert.NewAuthority(t).Issue("server")
	pair, err := tls.LoadX509KeyPair(certificate.CertFile, certificate.KeyFile)
	testsupport.Must(t, err)
	for name, wrap := range map[string]func(net.Conn) net.Conn{
		"TCP": func(c net.Conn) net.Conn { return c },
		"TLS": func(c net.Conn) net.Conn { return tls.Server(c, &tls.Config{Certificates: []tls.Certificate{pair}}) },
	} {
		client, socket := testsupport.TCPPair(t)
		socket = wrap(socket)
		client.Write([]byte("not read"))
		if hungUp(socket) {
			t.Errorf("%s: hungUp is true, but the client is connected", name)
		}
		client.Close()
		wait.For(t, name+": hungUp to report that the client has left", func() bool { return hungUp(socket) })
	}
}

func TestArrivalsTellWhichInputWasWaiting(t *testing.T) {
	client, socket := testsupport.TCPPair(t)
	s := &Socket{Conn: socket}
	readOne := func() (arrived, read uint64) {
		_, err := io.ReadFull(socket, make([]byte, 1))
		testsupport.Must(t, err)
		return s.Arrivals()
	}
	client.Write([]byte("ab"))
	waiting, _ := readOne()
	if waiting == 0 {
		testsupport.Impossible(t, "this kernel doesn't count a socket's bytes")
	}
	if _, read := readOne(); read > waiting {
		t.Errorf("the byte that was waiting ends at %d, want at most %d", read, waiting)
	}
	client.Write([]byte("c"))
	if _, read := readOne(); read <= waiting {
		t.Errorf("a later byte ends at %d, want more than %d", read, waiting)
	}
}
