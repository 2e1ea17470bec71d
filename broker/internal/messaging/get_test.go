package messaging_test

import (
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// gettingGroup answers each basic.get with a message, and reports writes and closes to the test.
type gettingGroup struct {
	fakes.ConfirmingGroup
	told chan string
}

func (g *gettingGroup) Get(_ entry.QueueID, _ queue.ChannelID, _ bool, done func(gateway.GetReply)) {
	done(gateway.GetReply{Found: true, Written: func() { g.told <- "written" }})
}

func (g *gettingGroup) EndChannel(_ queue.ChannelID, _ gateway.Failed, _ bool, done func()) {
	g.told <- "closed"
	done()
}

// slowConn is a socket whose Write returns long after the peer has received the data.
type slowConn struct{ net.Conn }

func (c slowConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	<-time.After(messaging.WrittenTime / 2)
	return n, err
}

// Regression test: if a client closed right after a no-ack basic.get, it received the message again.
// The group requeued the message, because it did not yet know that the message had been written to
// the client.
func TestAMessageWithoutAckIsSettledBeforeItsChannelCloses(t *testing.T) {
	for name, last := range map[string]amqp.Method{"channel": &amqp.ChannelClose{}, "connection": &amqp.ConnectionClose{}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &gettingGroup{told: make(chan string, 2)}
				c := fakes.PipeClientBy(t, newTestServer(fakes.WithQueue(t, "q"), g), 0, func(socket net.Conn) net.Conn { return slowConn{socket} })
				c.Send(t, amqp.AppendMethod(nil, 1, &amqp.BasicGet{Queue: "q", NoAck: true}))
				for m := range c.Methods {
					if _, got := m.(*amqp.BasicGetOk); got {
						break
					}
				}
				number := uint16(0)
				if name == "channel" {
					number = 1
				}
				c.Send(t, amqp.AppendMethod(nil, number, last))
				if told := []string{<-g.told, <-g.told}; !slices.Equal(told, []string{"written", "closed"}) {
					t.Errorf("the group saw %v, want [written closed]", told)
				}
				c.Close()
				<-c.Served
			})
		})
	}
}
