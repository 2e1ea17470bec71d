package amqp10

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	azure "github.com/Azure/go-amqp"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// littleMemory is like start, but all clients may hold only 4 MiB together. The test's process alone exceeds such a
// broker's watermark, so the alarm's limit is raised first.
func littleMemory(t *testing.T) (*broker.Broker, bt.Client, client) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.MaxMessageSize, c.MemoryLimit = 2<<20, 16<<20 })
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"memory_limit":{"bytes":1000000000000}}`, 200, 204)
	wait.For(t, "the alarm to end", func() bool {
		status, _ := bt.Try(t, b, bt.Guest, "GET", "health/checks/alarms", "")
		return status == 200
	})
	old := bt.NewClient(t, b)
	old.Declare("q", nil)
	return b, old, connect(t, b, azure.ConnOptions{})
}

// numbered returns a text of about 1.5 MB, in which no part can stand for another.
func numbered() string {
	var text strings.Builder
	for i := range 200_000 {
		fmt.Fprint(&text, i, ",")
	}
	return text.String()
}

// takeInSteps reads the rest of a message through a window of 50 frames. Each step leaves the collector time to
// take what the broker has not kept.
func (s *rawSession) takeInSteps(parts ...*wire.Frame) []*wire.Frame {
	s.t.Helper()
	for step := 0; parts[len(parts)-1].Fields[5].IsTrue(); step++ {
		if step%50 == 0 {
			runtime.GC()
			s.setWindow(50)
		}
		parts = append(parts, s.part())
	}
	return parts
}

// Together, the rests of these messages exceed what all clients may hold.
func TestReceiversWithClosedWindowsKeepTheirConnections(t *testing.T) {
	bt.Long(t)
	b, old, c := littleMemory(t)
	old.Declare("s", stream)
	text := numbered()
	inProperty := message("small")
	inProperty.ApplicationProperties = map[string]any{"text": text}
	for _, source := range []string{"/queues/q", "/queues/s"} {
		c.send(source, inProperty, message(text), inProperty, message(text))
		var sessions []*rawSession
		var firsts []*wire.Frame
		for range 4 {
			s := dialRaw(t, b).begin(0, 1)
			s.credit(s.receiver(source, unsettled), 0, 1, drain)
			sessions, firsts = append(sessions, s), append(firsts, s.part())
		}
		for i, s := range sessions {
			var encoded []byte
			for _, part := range s.takeInSteps(firsts[i]) {
				if len(part.Payload) == 0 {
					t.Fatal("a transfer has no payload, which rhea can't read")
				}
				encoded = append(encoded, part.Payload...)
			}
			var m azure.Message
			bt.Must(t, m.UnmarshalBinary(encoded))
			if m.ApplicationProperties["text"] != text && string(m.GetData()) != text {
				t.Fatalf("from %s, receiver %d gets %d bytes without the text", source, i, len(encoded))
			}
			s.expectCredit(1, 0, true)
		}
	}
}

func TestADetachWithinALargeBodyFreesItsSession(t *testing.T) {
	b, _, c := start(t)
	text := numbered()
	c.send("/queues/q", message(text), message("after"))
	s := dialRaw(t, b).begin(0, 1)
	l := s.receiver("/queues/q", settled)
	s.credit(l, 0, 2, 0)
	s.part()
	s.window = 0
	s.write(s.frame(wire.Detach).Uint(l).Bool(true).EndFrame())
	s.expect(wire.Detach)
	s.window = wide
	s.credit(s.receiver("/queues/q", unsettled), 0, 2, 0)
	s.expectMessage(text)
	s.expectMessage("after")
}

// Each sender stops before its last frame, so all messages are unfinished at once.
func TestSendersOfLargeMessagesWaitForEachOther(t *testing.T) {
	b, old, _ := littleMemory(t)
	const senders, frameBytes = 6, 100_000
	encoded := data(numbered())
	var sessions []*rawSession
	finish, done := make(chan struct{}), make(chan error, senders)
	for range senders {
		s := dialRaw(t, b).begin(0, wide)
		l, _ := s.sender("/queues/q", unsettled)
		var frames []byte
		rest := encoded
		for ; len(rest) > frameBytes; rest = rest[frameBytes:] {
			frames = append(frames, s.transferFrame(l, more, rest[:frameBytes])...)
		}
		last := s.transferFrame(l, 0, rest)
		go func() {
			_, err := s.socket.Write(frames)
			<-finish
			if err == nil {
				_, err = s.socket.Write(last)
			}
			done <- err
		}()
		sessions = append(sessions, s)
	}
	wait.For(t, "the broker to read the beginning of each message", func() bool {
		isIdle := func(c apitypes.Connection) bool { return c.BytesIn < frameBytes }
		return len(slices.DeleteFunc(bt.Get[[]apitypes.Connection](t, b, "connections"), isIdle)) == senders
	})
	close(finish)
	for _, s := range sessions {
		bt.Must(t, <-done)
		s.expectOutcomes(0, 1, wire.Accepted)
	}
	old.ExpectReady("q", senders)
}

func TestTheWindowFollowsTheSizeOfTheFrames(t *testing.T) {
	b, _, _ := start(t)
	s := dialRaw(t, b).begin(0, wide)
	l, window := s.sender("/exchanges/amq.direct", settled)
	expectWindow := func(after string, want uint64) {
		t.Helper()
		if got := s.expect(wire.Flow)[1].Uint(); got != want {
			t.Fatalf("after %s the window is %d, want %d", after, got, want)
		}
	}
	for range window / 2 {
		s.transfer(l, presettled, data("small"))
	}
	expectWindow("small frames", 2048)
	s.transfer(l, presettled, data(strings.Repeat("x", 100_000)))
	expectWindow("a large frame", 41)
}

// The credit stands behind whole windows of messages, and only it can end the alarm.
func TestDuringAnAlarmAClientWithinItsWindowStillReceives(t *testing.T) {
	b, _, c := start(t)
	c.send("/queues/q", message("before"))
	connection, windows := dialRaw(t, b), make([]uint32, 24)
	sessions := make([]*rawSession, len(windows))
	for i := range sessions {
		sessions[i] = connection.begin(0, wide)
		_, windows[i] = sessions[i].sender("/exchanges/amq.direct", settled)
	}
	s := sessions[0]
	receiver := s.receiver("/queues/q", settled)
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, 1<<60), 200, 204)
	for _, s := range sessions {
		s.expect(wire.Flow)
	}
	for i, s := range sessions {
		for range windows[i] {
			s.transfer(0, presettled, data(strings.Repeat("x", 130_000)))
		}
	}
	s.credit(receiver, 0, 1, 0)
	s.expectMessage("before")
}
