package amqp091server

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// silentGroup takes submissions and never answers them, like a group without a majority.
type silentGroup struct{ messaging.Group }

func (silentGroup) Submit(*gateway.Submission) {}

func (silentGroup) EndChannel(_ queue.ChannelID, _ gateway.Failed, _ bool, done func()) { done() }

// A connection can be closed even while its reader waits for a group that has no majority.
func TestConnectionThatWaitsForItsGroupCanBeClosed(t *testing.T) {
	s := newTestServer(fakes.WithQueue(t, "q"), silentGroup{})
	client, socket := net.Pipe()
	s.Start(t.Context(), socket, s)
	go func() {
		m := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
		m = amqp.AppendContent(m, 1, 131072, []byte{0, 0}, []byte(strings.Repeat("x", 100_000)))
		for b := fakes.OpeningFrames(); ; b = m {
			if _, err := client.Write(b); err != nil {
				return
			}
		}
	}()
	closed := make(chan *amqp.ConnectionClose, 1)
	go func() {
		defer io.Copy(io.Discard, client)
		for r := amqp.NewReader(client, 0); ; {
			f, err := r.Next()
			if err != nil {
				return
			}
			if m, err := amqp.ParseMethod(f.Payload); err == nil && m.ID() == amqp.IDConnectionClose {
				closed <- m.(*amqp.ConnectionClose)
				return
			}
		}
	}()
	wait.For(t, "the reader to wait for the group", func() bool {
		c, ok := open(s)["pipe"]
		return ok && c.Stalled()
	})
	open(s)["pipe"].Fail(amqp.ConnectionForced("user '%s' is deleted", "guest"))
	if m := <-closed; m.ReplyCode != 320 || m.ReplyText != "CONNECTION_FORCED - user 'guest' is deleted" {
		t.Errorf("closed with %d %q, want 320 for a deleted user", m.ReplyCode, m.ReplyText)
	}
	client.Close()
	wait.For(t, "the connection to end", func() bool { return len(s.Sockets()) == 0 })
}
