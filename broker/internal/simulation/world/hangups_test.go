package world

import (
	"io"
	"net"
	"testing"
	"time"
)

func TestAHangupShowsBehindUnreadBytes(t *testing.T) {
	Run(t, 1, func(w *World) {
		_, c := serve(t, w, func(c net.Conn) {
			_, _ = c.Write([]byte{1})
			_, _ = c.Read(make([]byte, 1))
			c.(*Conn).HangUp()
			expectRead(t, c, io.EOF)
		})
		<-time.After(time.Second)
		if c.(*Conn).HasHungUp() {
			t.Error("the peer of an open connection has hung up")
		}
		_, _ = c.Write([]byte{0})
		<-time.After(time.Second)
		if !c.(*Conn).HasHungUp() {
			t.Error("the peer's hangup does not show")
		}
		expectRead(t, c, nil)
		expectRead(t, c, io.EOF)
	})
}
