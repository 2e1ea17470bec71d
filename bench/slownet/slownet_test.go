package slownet

import (
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestEachPieceIsDelayedByItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay, gap = 10 * time.Millisecond, time.Millisecond
		from, sender := io.Pipe()
		receiver, to := io.Pipe()
		go copyLate(to, from, delay, func(d time.Duration) error {
			<-time.After(d)
			return nil
		})
		began := time.Now()
		for piece := range byte(3) {
			_, err := sender.Write([]byte{piece})
			testsupport.Must(t, err)
			<-time.After(gap)
		}
		testsupport.Must(t, sender.Close())
		for piece := range byte(3) {
			got := make([]byte, 8)
			size, err := receiver.Read(got)
			testsupport.Must(t, err)
			if took, want := time.Since(began), delay+time.Duration(piece)*gap; size != 1 || got[0] != piece || took != want {
				t.Errorf("got %v after %s, want [%d] after %s", got[:size], took, piece, want)
			}
		}
	})
}

func TestASlowNetworkDelaysBothWaysAndClosesItsConnections(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(t, err)
	defer listener.Close()
	network := New(roundTrip)
	port, err := network.Relay(listener.Addr().(*net.TCPAddr).Port)
	testsupport.Must(t, err)
	near, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	testsupport.Must(t, err)
	defer near.Close()
	far, err := listener.Accept()
	testsupport.Must(t, err)
	defer far.Close()

	began, message := time.Now(), []byte("ping")
	for _, way := range [][2]net.Conn{{near, far}, {far, near}} {
		_, err = way[0].Write(message)
		testsupport.Must(t, err)
		_, err = io.ReadFull(way[1], message)
		testsupport.Must(t, err)
	}
	if took := time.Since(began); took < roundTrip || string(message) != "ping" {
		t.Errorf("got %q after %s, want ping after at least %s", message, took, roundTrip)
	}
	network.Close()
	if _, err := near.Read(message); err == nil {
		t.Error("a read succeeded after the close, want an error")
	}
}
