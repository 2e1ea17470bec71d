package amqp091server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func line() []byte {
	b := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
	return amqp.AppendContent(b, 1, 4096, []byte{0, 0}, []byte("a line"))
}

// The client publishes log lines and never reads its socket.
func TestForcedCloseDisconnectsPublisherThatNeverReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &fakes.ConfirmingGroup{}
		s := newTestServer(fakes.WithQueue(t, "q"), g)
		c := fakes.PipeClient(t, s, 0)
		c.Send(t, line())
		synctest.Wait() // Now the server knows that the client publishes.
		s.Service.CloseAll("shutdown")
		stopped, sent := time.Now(), 1
		for ; ; sent++ {
			<-time.After(10 * time.Millisecond)
			if _, err := c.Write(line()); err != nil {
				break
			}
		}
		if after := time.Since(stopped); after > 2*transport.NoticeTime {
			t.Errorf("the socket was closed after %v, want at most %v", after, 2*transport.NoticeTime)
		}
		<-c.Served
		if n := g.Count("a line"); n < sent {
			t.Errorf("%d lines arrived, want all %d that the client sent", n, sent)
		}
	})
}

// The close wakes a reader that holds a frame, and has not released the client's resources yet.
func TestForcedCloseKeepsTheLatePublishesOfABlockedPublisher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &fakes.ConfirmingGroup{}
		s := newTestServer(fakes.WithQueue(t, "q"), g)
		c := fakes.PipeClient(t, s, 0)
		s.Service.Block("low on disk")
		message := line()
		lastByte := len(message) - 1
		c.Send(t, message[:lastByte]) // The reader pauses at the content header, and has no further whole frame.
		synctest.Wait()
		s.Service.CloseAll("shutdown")
		synctest.Wait()
		if _, err := c.Write(append(message[lastByte:], line()...)); err != nil {
			t.Errorf("the write after the close failed with %v, want the socket open for %v", err, transport.NoticeTime)
		}
		<-c.Served
		if n := g.Count("a line"); n != 2 {
			t.Errorf("%d lines arrived, want both that the client sent", n)
		}
	})
}
