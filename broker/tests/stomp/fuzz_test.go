package stomp

import (
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
)

// FuzzSessions sends well-formed frames in any order, with any headers. The broker must survive, and
// must end the connection when the client does. Each three bytes choose a frame and two more headers.
func FuzzSessions(f *testing.F) {
	heads := []string{
		"SEND destination:/queue/q", "SEND destination:/topic/t", "SEND destination:/queue/q content-length:70000",
		"SUBSCRIBE destination:/queue/q id:a", "SUBSCRIBE destination:/topic/t id:b", "UNSUBSCRIBE id:a", "UNSUBSCRIBE id:b",
		"ACK id:@", "NACK id:@", "BEGIN transaction:t", "COMMIT transaction:t", "ABORT transaction:t", "OTHER",
	}
	headers := []string{
		"k:v", "receipt:r", "receipt:" + strings.Repeat("r", 256), "transaction:t", "ack:client", "prefetch-count:1", "id:a",
		"durable:true", "auto-delete:true", "reply-to:/temp-queue/r", "x-queue-name:q", "priority:x", "requeue:false", "expiration:0",
	}
	random := rand.NewChaCha8([32]byte{})
	for range 100 {
		seed := make([]byte, 90)
		random.Read(seed)
		f.Add(seed)
	}
	b, _ := bt.StartBroker(f, listen)
	f.Fuzz(func(t *testing.T, choices []byte) {
		c := served{b, t}.dial()
		c.Send("CONNECT accept-version:1.2")
		// The first subscription has the second channel, unless a receipt or a transaction comes first.
		firstMessage := "T_a@@" + c.Expect("CONNECTED").Get("session") + ".2@@1"
		var input strings.Builder
		for choices = choices[:min(len(choices), 150)]; len(choices) >= 3; choices = choices[3:] {
			command, own, _ := strings.Cut(strings.Replace(heads[int(choices[0])%len(heads)], "@", firstMessage, 1), " ")
			head := strings.Join([]string{command, headers[int(choices[1])%len(headers)], headers[int(choices[2])%len(headers)], own}, " ")
			input.WriteString(stomptest.Text(strings.TrimSpace(head), strings.Repeat("x", 70_000*strings.Count(own, "content-length"))))
		}
		go func() {
			_ = c.Write(input.String()) // The broker may close the socket first.
			_ = c.Socket.(*net.TCPConn).CloseWrite()
		}()
		c.Socket.SetReadDeadline(time.Now().Add(bt.Timeout))
		if _, err := io.Copy(io.Discard, c.Socket); err != nil {
			t.Errorf("got %v, want the broker to end the connection in order", err)
		}
		bt.Request(t, b, bt.Guest, "DELETE", "queues/%2f/q", "", 204, 404)
	})
}
