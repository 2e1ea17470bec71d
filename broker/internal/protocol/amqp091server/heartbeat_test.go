package amqp091server

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Regression test: liveness was measured in frames instead of bytes, so a client on a slow link was
// disconnected while it sent a large frame.
func TestClientThatSendsALargeFrameSlowlyIsAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fakes.PipeClient(t, newTestServer(fakes.WithQueue(t, "q"), silentGroup{}), 2)
		publish := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
		publish = amqp.AppendContent(publish, 1, 131072, []byte{0, 0}, make([]byte, 100))
		for i := range publish {
			<-time.After(time.Second)
			c.Send(t, publish[i:i+1])
		}
		silent := time.Now()
		<-c.Served
		if after := time.Since(silent); after < 4*time.Second || after > 6*time.Second {
			t.Errorf("a silent client was cut off after %v, want 4s to 6s", after)
		}
	})
}

// @cloudamqp/amqp-client gives up after one interval of silence, also if that begins just after a timer has fired.
func TestTheBrokerIsNeverSilentForMoreThanHalfAnInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const interval = 6 * time.Second
		client, socket := net.Pipe()
		defer client.Close()
		go newTestServer(fakes.WithQueue(t, "q"), silentGroup{}).ServeConn(t.Context(), socket)
		go client.Write(fakes.OpeningFramesWith(uint16(interval.Seconds())))
		input, last := amqp.NewReader(client, 0), time.Now()
		for beats := 0; beats < 12; {
			f, err := input.Next()
			testsupport.Must(t, err)
			if gap := time.Since(last); gap > interval/2 {
				t.Fatalf("after %d heartbeats the broker was silent for %v, want at most %v", beats, gap, interval/2)
			}
			last = time.Now()
			if f.Type != amqp.FrameHeartbeat {
				continue
			}
			beats++
			answer := amqp.AppendHeartbeat(nil)
			if beats%3 == 0 { // The broker's reply follows its heartbeat at once.
				answer = amqp.AppendMethod(nil, 1, &amqp.ChannelFlow{Active: true})
			}
			go client.Write(answer)
		}
	})
}
