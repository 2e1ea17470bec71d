package world

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

const host, address = "127.0.1.1", "127.0.1.1:7"

// serve starts a process that handles one connection, and connects to it.
func serve(t *testing.T, w *World, handle func(net.Conn)) (*Process, net.Conn) {
	p := w.Start(host, func(p *Process) {
		l, err := p.Listen(address)
		if err != nil {
			t.Error(err)
			return
		}
		context.AfterFunc(p.Context(), func() { _ = l.Close() })
		if c, err := l.Accept(); err == nil {
			handle(c)
		}
		<-p.Context().Done()
	})
	for {
		if c, err := w.Outside().Dial(w.Outside().Context(), address); err == nil {
			return p, c
		}
	}
}

func echo(c net.Conn) { _, _ = io.Copy(c, c) }

// expectRead reads one byte within a second.
func expectRead(t *testing.T, c net.Conn, want error) {
	t.Helper()
	testsupport.Must(t, c.SetReadDeadline(time.Now().Add(time.Second)))
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, want) {
		t.Errorf("the read returned %v, want %v", err, want)
	}
}

func TestBytesArriveInOrderThroughAFullWindow(t *testing.T) {
	Run(t, 1, func(w *World) {
		_, c := serve(t, w, func(c net.Conn) {
			echo(c)
			_ = c.Close()
		})
		sent := bytes.Repeat([]byte("0123456"), window)
		go func() {
			_, _ = c.Write(sent)
			_ = c.(*Conn).CloseWrite()
		}()
		if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("read %d bytes, and %v; want the %d that were sent", len(got), err, len(sent))
		}
	})
}

func TestAPeerThatDoesNotReadBlocksTheWriter(t *testing.T) {
	Run(t, 1, func(w *World) {
		_, c := serve(t, w, func(net.Conn) {})
		testsupport.Must(t, c.SetWriteDeadline(time.Now().Add(time.Second)))
		if n, err := c.Write(make([]byte, 2*window)); n != window || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d bytes, and %v; want one window, and a timeout", n, err)
		}
	})
}

func TestOnlyTheServersEndOfAPipeBlocksItsWriter(t *testing.T) {
	Run(t, 1, func(w *World) {
		p := w.Start(host, func(p *Process) {
			client, server := p.Pipe()
			for end, want := range map[net.Conn]int{client: 2 * window, server: window} {
				_ = end.SetWriteDeadline(time.Now().Add(time.Second))
				if n, err := end.Write(make([]byte, 2*window)); n != want {
					t.Errorf("wrote %d bytes, and %v; want %d", n, err, want)
				}
			}
			if _, err := io.ReadFull(server, make([]byte, 2*window)); err != nil {
				t.Error(err)
			}
		})
		for !p.Ended() {
			<-time.After(time.Second)
		}
	})
}

func TestAPauseStopsTheClockAndHoldsWhatWasSent(t *testing.T) {
	Run(t, 1, func(w *World) {
		var slept time.Duration
		var self *Process
		p, c := serve(t, w, func(c net.Conn) {
			_, _ = c.Read(make([]byte, 1))
			began := time.Now()
			_, _ = c.Write([]byte{1})
			self.Pause()
			<-time.After(100 * time.Millisecond)
			slept = time.Since(began)
			_, _ = c.Write([]byte{2})
		})
		self = p
		_, _ = c.Write([]byte{0})
		expectRead(t, c, os.ErrDeadlineExceeded)
		p.Resume()
		resumed := w.Now()
		expectRead(t, c, nil)
		expectRead(t, c, nil)
		if rest := w.Now() - resumed; slept != 100*time.Millisecond || rest < 90*time.Millisecond {
			t.Errorf("the process slept for %v, and %v of it after the pause; want 100 ms, nearly all after the pause", slept, rest)
		}
	})
}

func TestACutDelaysBytesUntilItHeals(t *testing.T) {
	Run(t, 1, func(w *World) {
		_, c := serve(t, w, echo)
		w.Cut(host, OutsideHost)
		_, _ = c.Write([]byte{0})
		expectRead(t, c, os.ErrDeadlineExceeded)
		w.Heal(host, OutsideHost)
		expectRead(t, c, nil)
	})
}

func TestACutInOneDirectionLetsTheOtherFlow(t *testing.T) {
	Run(t, 1, func(w *World) {
		var heard atomic.Bool
		_, c := serve(t, w, func(c net.Conn) {
			_, err := c.Read(make([]byte, 1))
			heard.Store(err == nil)
			_, _ = c.Write([]byte{0})
		})
		w.CutOneWay(host, OutsideHost)
		_, _ = c.Write([]byte{0})
		expectRead(t, c, os.ErrDeadlineExceeded)
		if !heard.Load() {
			t.Error("the server has read nothing, want the byte of the open direction")
		}
		w.Heal(host, OutsideHost)
		expectRead(t, c, nil)
	})
}

func TestAKillResetsAtOnceAndAPowerFailureOnlyAfterTheRestart(t *testing.T) {
	Run(t, 1, func(w *World) {
		p, c := serve(t, w, echo)
		p.Kill()
		expectRead(t, c, syscall.ECONNRESET)

		p, c = serve(t, w, echo)
		p.LosePower()
		_, _ = c.Write([]byte{0})
		expectRead(t, c, os.ErrDeadlineExceeded)
		serve(t, w, echo)
		expectRead(t, c, syscall.ECONNRESET)
	})
}
