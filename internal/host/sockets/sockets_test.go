package sockets

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// newSocket returns both ends of a pipe. A read on the client's end reveals whether the other end was
// closed.
func newSocket() (socket, client net.Conn) { return net.Pipe() }

func isClosed(client net.Conn) bool {
	client.SetReadDeadline(time.Now())
	_, err := client.Read(make([]byte, 1))
	return err == io.EOF
}

func TestTheOldestNewcomerIsEvictedAtTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(3)
		kept, keptClient := newSocket()
		first, firstClient := newSocket()
		second, secondClient := newSocket()
		for _, s := range []net.Conn{kept, first, second} {
			if !l.Add(s) {
				t.Fatal("Add refused one of the first three sockets")
			}
		}
		l.Keep(kept)
		next, _ := newSocket()
		if l.Add(next) {
			t.Error("a newcomer (a socket without a call of Keep) was evicted before newcomerTime had passed")
		}
		<-time.After(newcomerTime)
		if !l.Add(next) {
			t.Error("Add refused a socket, want it to evict a silent newcomer")
		}
		if isClosed(keptClient) || !isClosed(firstClient) || isClosed(secondClient) {
			t.Error("want only the oldest newcomer to be closed")
		}
		l.Remove(first) // The owner notices the eviction.
		l.Keep(second)
		l.Keep(next)
		<-time.After(newcomerTime)
		another, _ := newSocket()
		if l.Add(another) {
			t.Error("Add accepted a fourth socket, want a limit of three")
		}
		l.Remove(kept)
		l.Remove(kept)
		if !l.Add(another) {
			t.Error("Add refused a socket after another was removed")
		}
		if last, _ := newSocket(); l.Add(last) {
			t.Error("Add exceeded the limit: one removed socket freed two places")
		}
	})
}
