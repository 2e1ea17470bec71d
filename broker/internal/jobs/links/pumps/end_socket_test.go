package pumps

import (
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestHeartbeatsKeepASocketOpenWhileNobodyRenewsItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const heartbeats = 10
		ours, theirs := net.Pipe()
		s := newSocket(ours, ours)
		defer s.Close()
		err := s.SetReadDeadline(time.Now().Add(15 * time.Second))
		go func() {
			for range heartbeats {
				<-time.After(5 * time.Second)
				_, _ = theirs.Write([]byte{8}) // The reader counts what arrives.
			}
		}()
		read := 0
		for n := 0; err == nil; read += n {
			n, err = s.Read(make([]byte, 1))
		}
		if read != heartbeats || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %d heartbeats and then %v, want %d and then a timeout", read, err, heartbeats)
		}
	})
}
