package messaging_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestAFrameWaitsForABufferUntilAQuietHolderIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newHoldingServer(t, 1<<20)
		s.LimitInputBuffers(2)
		publish := func(size int) []byte {
			return amqp.AppendFrame(publishOn(1, uint64(size), nil), amqp.FrameBody, 1, make([]byte, size))
		}
		connect := func() *fakes.PipedClient { return fakes.PipeClient(t, s, 0) }
		quiet, slow, waiting, small := connect(), connect(), connect(), connect()
		message, piece := publish(60_000), 5000
		quiet.Send(t, message[:piece])
		slow.Send(t, message[:piece])
		began, waited := time.Now(), make(chan time.Duration, 1)
		go func() {
			waiting.Send(t, message)
			waited <- time.Since(began)
		}()
		small.Send(t, publish(4000))
		if took := time.Since(began); took > 0 {
			t.Errorf("a small frame has waited for %v, want no wait", took)
		}
		for i := 1; i < 8; i++ {
			<-time.After(5 * time.Second)
			slow.Send(t, message[i*piece:][:piece])
		}
		if took := <-waited; took < 10*time.Second || took > 30*time.Second {
			t.Errorf("the frame has waited for %v, want the quiet client's 10 s and its close", took)
		}
		if code := closedWith(quiet); code != 506 || running(s) != 3 {
			t.Errorf("the quiet client has the code %d and %d clients run, want 506 and 3", code, running(s))
		}
		expectNothingHeld(t, s, quiet, slow, waiting, small)
	})
}
