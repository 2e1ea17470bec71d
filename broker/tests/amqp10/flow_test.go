package amqp10

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

const wide = 1 << 20 // a window that never closes

var stream = amqp091.Table{"x-queue-type": "stream"}

// awaitUnacked waits until a queue's leader has given so many messages to consumers.
func awaitUnacked(t *testing.T, old bt.Client, queue string, total, n int) {
	t.Helper()
	wait.For(t, "the deliveries to leave the queue", func() bool { return old.Messages(queue) == total-n })
}

func TestADrainEndsWithTheCreditOrWithTheMessages(t *testing.T) {
	b, old, c := start(t)
	old.Declare("s", stream)
	for _, queue := range []string{"/queues/q", "/queues/s"} {
		s := dialRaw(t, b).begin(0, wide)
		l := s.receiver(queue, unsettled)
		s.credit(l, 0, 5, drain)
		s.expectCredit(5, 0, true)
		c.sendRange(c.sender(queue), 1, 1300)
		s.credit(l, 5, 600, drain)
		s.expectRange(1, 600)
		s.expectCredit(605, 0, true)
		s.credit(l, 605, 2000, drain)
		s.expectRange(601, 1300)
		s.expectCredit(2605, 0, true)
		c.sendRange(c.sender(queue), 1301, 1302)
		s.credit(l, 2605, 0, echo)
		s.expectCredit(2605, 0, false)
		s.credit(l, 2605, 1, 0)
		s.expectRange(1301, 1301)
	}
}

func TestADrainUsesUpTheLargestCredits(t *testing.T) {
	b, old, c := start(t)
	old.Declare("s", stream)
	for _, source := range []string{"/queues/q", "/queues/s", "/management"} {
		s := dialRaw(t, b).begin(0, wide)
		l, count := s.receiver(source, settled), uint32(0)
		for _, credit := range []uint32{1<<31 - 1, 1 << 31, 1<<32 - 1} {
			s.credit(l, count, credit, echo)
			s.expectCredit(count, credit, false)
			if source != "/management" {
				c.send(source, message("1"))
				s.expectMessage("1")
			}
			s.credit(l, count, credit, drain)
			count += credit
			s.expectCredit(count, 0, true)
		}
	}
}

func TestALinksCountMayWrapAround(t *testing.T) {
	b, _, c := start(t)
	s := dialRaw(t, b).begin(0, wide)
	l, count := s.receiver("/queues/q", unsettled), uint32(0)
	for range 4 {
		s.credit(l, count, 1<<30-1, drain)
		count += 1<<30 - 1
		s.expectCredit(count, 0, true)
	}
	c.sendRange(c.sender("/queues/q"), 1, 9)
	s.credit(l, count, 6, drain)
	s.expectRange(1, 6)
	s.expectCredit(2, 0, true)
}

func TestLoweredCreditLeavesTheMessagesToOthers(t *testing.T) {
	b, old, c := start(t)
	s := dialRaw(t, b).begin(0, wide)
	l := s.receiver("/queues/q", unsettled)
	s.credit(l, 0, 100, echo)
	s.expectCredit(0, 100, false)
	s.credit(l, 0, 2, echo)
	s.expectCredit(0, 2, false)
	c.sendRange(c.sender("/queues/q"), 1, 5)
	s.expectRange(1, 2)
	old.ExpectReady("q", 3)

	// No delivery may follow the answer that the credit is 0, even if it has waited for the window.
	s.setWindow(0)
	s.credit(l, 2, 2, 0)
	awaitUnacked(t, old, "q", 5, 4)
	s.credit(l, 2, 0, echo)
	s.sync()
	s.setWindow(wide)
	s.expectRange(3, 4)
	s.expectCredit(4, 0, false)
}

func TestAClosedWindowStopsNoOtherSession(t *testing.T) {
	b, old, c := start(t)
	large := strings.Repeat("large", 30_000)
	old.Declare("s", stream)
	old.Declare("w", nil)
	c.send("/queues/s", message("s"))
	c.send("/queues/w", message(large), message("after"))
	c.send("/queues/q", message(large))
	connection := dialRaw(t, b)
	stopped, other := connection.begin(0, 2), connection.begin(0, wide)
	stopped.credit(stopped.receiver("/queues/w", unsettled), 0, 5, drain)
	parts := []*wire.Frame{stopped.part(), stopped.part()}

	streams := connection.begin(0, 0)
	const readers = 9 // more than may hold chunks at a time
	for range readers {
		streams.credit(streams.receiver("/queues/s", unsettled), 0, 1, 0)
	}
	other.credit(other.receiver("/queues/q", unsettled), 0, 1, 0)
	other.expectMessage(large)
	other.credit(other.receiver("/queues/s", unsettled), 0, 1, 0)
	other.expectMessage("s")

	stopped.setWindow(wide)
	stopped.expectMessage(large, parts...)
	stopped.expectMessage("after")
	stopped.expectCredit(5, 0, true)
	streams.setWindow(wide)
	for range readers {
		streams.expectMessage("s")
	}
}

func TestADetachWithinAMessageRequeuesIt(t *testing.T) {
	b, _, c := start(t)
	large := strings.Repeat("large", 3000)
	c.send("/queues/q", message(large), message("after"))
	s := dialRaw(t, b).begin(0, 1)
	l := s.receiver("/queues/q", unsettled)
	s.credit(l, 0, 2, 0)
	s.part()
	s.window = 0
	s.write(s.frame(wire.Detach).Uint(l).Bool(true).EndFrame())
	s.expect(wire.Detach)
	s.window = wide
	s.credit(s.receiver("/queues/q", unsettled), 0, 2, 0)
	if id := s.expectMessage(large)[1].Uint(); id != 1 {
		t.Errorf("the second delivery has the id %d, want 1", id)
	}
	s.expectMessage("after")
}

func TestAClientsIDsMayWrapAround(t *testing.T) {
	b, old, _ := start(t)
	const first = math.MaxUint32 - 2
	s := dialRaw(t, b).begin(first, wide)
	l, _ := s.sender("/queues/q", unsettled)
	var frames []byte
	for i := range 6 {
		frames = append(frames, s.transferFrame(l, 0, data(fmt.Sprint(i)))...)
	}
	s.write(frames)
	s.expectOutcomes(first, 6, wire.Accepted)
	s.credit(l, 3, 0, echo)
	if f := s.expect(wire.Flow); f[0].Uint() != 3 || f[5].Uint() != 3 {
		t.Errorf("the flow has the next id %d and the count %d, want 3 for both", f[0].Uint(), f[5].Uint())
	}

	// The disposition's range wraps around too, and the client waits for its settlement.
	s.credit(s.receiver("/queues/q", unsettled), 0, 3, 0)
	s.expectRange(0, 2)
	s.write(s.frame(wire.Disposition).Bool(true).Uint(first).Uint(1).Bool(false).Encoded(wire.NewComposite(nil, wire.Accepted).End()).EndFrame())
	if !s.expect(wire.Disposition)[3].IsTrue() {
		t.Error("the answer to a disposition is unsettled, want settled")
	}
	s.write(s.frame(wire.End).EndFrame())
	s.expect(wire.End)
	old.ExpectQueue("q", "2 3 4 5")
}

func TestAnAlarmClosesTheWindowsOfPublishers(t *testing.T) {
	for limit, bytes := range map[string][2]int64{"memory_limit": {1, 1 << 50}, "disk_free_limit": {1 << 60, 1}} {
		t.Run(limit, func(t *testing.T) {
			b, old, c := start(t)
			set := func(n int64) {
				bt.Request(t, b, bt.Guest, "PUT", "broker/settings", fmt.Sprintf(`{%q:{"bytes":%d}}`, limit, n), 200, 204)
			}
			c.send("/queues/q", message("before"))
			s := dialRaw(t, b).begin(0, wide)
			l, _ := s.sender("/queues/q", unsettled)
			set(bytes[0])
			if window := s.expect(wire.Flow)[1].Uint(); window != 0 {
				t.Fatalf("during the alarm the window is %d, want 0", window)
			}
			if _, window := dialRaw(t, b).begin(0, wide).sender("/queues/q", unsettled); window != 0 {
				t.Errorf("a new publisher has the window %d, want 0", window)
			}
			s.credit(s.receiver("/queues/q", settled), 0, 1, 0)
			s.expectMessage("before")
			set(bytes[1])
			if window := s.expect(wire.Flow)[1].Uint(); window == 0 {
				t.Fatal("after the alarm the window is 0, want more")
			}
			s.transfer(l, 0, data("after"))
			s.expectOutcomes(0, 1, wire.Accepted)
			old.ExpectQueue("q", "after")
		})
	}
}

func TestAClientThatIgnoresItsWindowIsStopped(t *testing.T) {
	b, old, _ := start(t)
	set := func(n int64) {
		bt.Request(t, b, bt.Guest, "PUT", "broker/settings", fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, n), 200, 204)
	}
	many, large := dialRaw(t, b).begin(0, wide), dialRaw(t, b).begin(0, wide)
	l, _ := many.sender("/exchanges/amq.direct", settled)
	_, window := large.sender("/queues/q", settled)
	set(1 << 60)
	many.expect(wire.Flow)
	large.expect(wire.Flow)
	var frames []byte
	const largestWindow = 2048
	for range largestWindow + 1 {
		frames = append(frames, many.transferFrame(l, presettled, nil)...)
	}
	many.write(frames)
	many.expect(wire.Flow) // It gives the link new credit, twice.
	many.expect(wire.Flow)
	many.expectError(wire.End, "session:window-violation")

	fitting := int(window) + 42 // The last of these messages exceeds the window by 4 MiB.
	frames = nil
	for range fitting {
		frames = append(frames, large.transferFrame(l, presettled, data(strings.Repeat("x", 100_000)))...)
	}
	large.write(slices.Concat(frames, large.transferFrame(l, presettled, data("waits"))))
	wait.For(t, "the messages within the bound", func() bool { return old.Messages("q") >= fitting })
	old.ExpectReady("q", fitting)
	set(1)
	wait.For(t, "the last message", func() bool { return old.Messages("q") == fitting+1 })
}

func TestPresettledMessagesGetNoOutcome(t *testing.T) {
	b, old, _ := start(t)
	s := dialRaw(t, b).begin(0, wide)
	always, _ := s.sender("/queues/q", settled)
	sometimes, _ := s.sender("/queues/q", 2)
	s.transfer(always, presettled, data("0"))
	s.transfer(sometimes, presettled, data("1"))
	s.transfer(sometimes, 0, data("2"))
	s.expectOutcomes(2, 1, wire.Accepted)
	s.credit(s.receiver("/queues/q", settled), 0, 3, 0)
	for i := range 3 {
		if !s.expectMessage(fmt.Sprint(i))[4].IsTrue() {
			t.Errorf("delivery %d is unsettled, want settled", i)
		}
	}
	bt.AwaitEmpty(t, b, "q")

	bt.ValueOf[int](t)(old.QueueDelete("q", false, false, false))
	s.expectError(wire.Detach, "resource-deleted")
	s.transfer(always, presettled, data("lost"))
	s.expectError(wire.Detach, "resource-deleted")
	s.transfer(sometimes, 0, data("lost"))
	s.expectError(wire.Detach, "resource-deleted")
	s.sync()
}

func TestAnyFrameMaySettleOrAbortItsMessage(t *testing.T) {
	b, old, _ := start(t)
	s := dialRaw(t, b).begin(0, wide)
	always, _ := s.sender("/queues/q", settled)
	sometimes, _ := s.sender("/queues/q", 2)
	inThreeFrames := func(link uint32, body string, first, second, last int) {
		encoded := data(body)
		s.transfer(link, first|more, encoded[:2])
		s.transfer(link, second|more, encoded[2:4])
		s.transfer(link, last, encoded[4:])
	}
	inThreeFrames(always, "first", presettled, 0, 0)
	inThreeFrames(always, "last", 0, 0, presettled)
	inThreeFrames(sometimes, "second", 0, presettled, 0)
	inThreeFrames(sometimes, "aborted", presettled, 0, aborted|more)
	id := s.next
	inThreeFrames(sometimes, "unsettled", 0, 0, 0)
	s.expectOutcomes(id, 1, wire.Accepted)
	inThreeFrames(always, "refused", 0, 0, 0)
	s.expect(wire.Flow) // Half of the first window is used.
	s.expectError(wire.Detach, "not-allowed")
	s.write(wire.EndFrame(append(s.frame(wire.Transfer).Uint(sometimes).End(), data("without an id")...), 0))
	s.expectError(wire.Detach, "invalid-field")
	old.ExpectQueue("q", "first last second unsettled")
}

func TestBadMessagesEndAtMostTheirLink(t *testing.T) {
	b, old, _ := start(t, func(c *broker.Config) { c.MaxMessageSize = 1000 })
	s := dialRaw(t, b).begin(0, wide)
	l, _ := s.sender("/queues/q", unsettled)
	whole := data("whole")
	s.transfer(l, more, whole)
	s.transfer(l, aborted, nil)
	s.transfer(l, 0, whole[:5])
	s.expectOutcomes(2, 1, wire.Rejected)

	// A later frame needs only the handle, and a heartbeat may stand before it.
	s.transfer(l, more, whole[:5])
	s.write(wire.AppendFrameHeader(nil, wire.FrameAMQP, 0))
	s.write(wire.EndFrame(append(s.frame(wire.Transfer).Uint(l).End(), whole[5:]...), 0))
	s.expectOutcomes(3, 1, wire.Accepted)

	for range 3 {
		s.transfer(l, more, make([]byte, 600))
	}
	s.expectError(wire.Detach, "link:message-size-exceeded")
	s.sync()
	old.ExpectQueue("q", "whole")
}

func TestCreditFollowsARelocatedQueue(t *testing.T) {
	for name, arguments := range map[string]amqp091.Table{"plain": nil, "single": {"x-single-active-consumer": true}} {
		t.Run(name, func(t *testing.T) {
			b, old, c := start(t, func(c *broker.Config) { c.Groups = 2 })
			old.Declare("w", arguments)
			c.sendRange(c.sender("/queues/w"), 1, 9)

			// The former group's deliveries wait for the window, and still use their credit.
			s := dialRaw(t, b).begin(0, 0)
			l := s.receiver("/queues/w", settled)
			s.credit(l, 0, 3, 0)
			awaitUnacked(t, old, "w", 9, 3)
			to := 3 - bt.Get[apitypes.Queue](t, b, "queues/%2f/w").Group
			bt.Request(t, b, bt.Guest, "POST", "cluster/move", fmt.Sprintf(`{"vhost":"/","queue":"w","group":%d}`, to), 200)
			s.credit(l, 0, 4, 0)
			s.sync()
			s.setWindow(wide)
			s.expectRange(1, 4)
			s.credit(l, 4, 0, echo)
			s.expectCredit(4, 0, false)
			s.credit(l, 4, 5, 0)
			s.expectRange(5, 9)
		})
	}
}

// Nobody reports a fault on a closing connection. If the link went on, the broker would join the other frames
// of the message that is too large, and store them.
func TestALateMessageThatIsTooLargeIsNotStoredInPart(t *testing.T) {
	b, _, _ := start(t, func(c *broker.Config) { c.MaxMessageSize = 1000 })
	s := dialRaw(t, b).begin(0, wide)
	l, _ := s.sender("/queues/q", settled)
	bt.Request(t, b, bt.Guest, "DELETE", "connections/username/guest", "", 204)
	s.expectError(wire.Close, "connection:forced")

	// On a slow machine the broker may have closed the socket already, so errors don't count.
	_, _ = s.socket.Write(slices.Concat(
		s.transferFrame(l, presettled|more, data("head")),
		s.transferFrame(l, more, data(strings.Repeat("x", 1000))),
		s.transferFrame(l, 0, data("tail")),
		s.frame(wire.Close).EndFrame(),
	))
	_, _ = io.Copy(io.Discard, s.socket)

	later := bt.NewClient(t, b)
	later.ExpectConfirms("", "q", "later", true)
	later.ExpectQueue("q", "later")
}
