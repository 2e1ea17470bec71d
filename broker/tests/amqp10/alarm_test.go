package amqp10

import (
	"fmt"
	"strings"
	"testing"

	azure "github.com/Azure/go-amqp"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

func setDiskLimit(t *testing.T, b *broker.Broker, bytes int64) {
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, bytes), 200, 204)
}

// widenWindow attaches a link that sends to the queue "out", and gets the window for small frames.
func (s *rawSession) widenWindow(mode uint8) (handle uint32) {
	s.t.Helper()
	small, window := s.sender("/exchanges/amq.direct", settled)
	for range window / 2 {
		s.transfer(small, presettled, data("small"))
	}
	s.expect(wire.Flow)
	handle, window = s.sender("/queues/out", mode)
	if window != 2048 {
		s.t.Fatalf("the window is %d, want 2048", window)
	}
	return handle
}

var largeBody = data(strings.Repeat("x", 100_000))

func TestASessionReceivesBehindLargeMessagesThatAnAlarmHasOvertaken(t *testing.T) {
	b, old, c := start(t)
	old.Declare("out", nil)
	c.sendRange(c.sender("/queues/q"), 1, 20)
	s := dialRaw(t, b).begin(0, wide)
	l := s.widenWindow(settled)
	setDiskLimit(t, b, 1<<60)
	s.expect(wire.Flow)
	for range 80 {
		s.transfer(l, presettled, largeBody)
	}
	s.credit(s.receiver("/queues/q", settled), 0, 20, 0)
	s.expectRange(1, 20)
	wait.For(t, "all messages to be stored", func() bool { return old.Messages("out") == 80 })
}

// smallAllowance leaves 2 MiB for the windows of all clients. With the 4 MiB of a connection, 61 large bodies fit.
func smallAllowance(c *broker.Config) { c.MaxMessageSize, c.MemoryLimit = 2<<20, 16<<20 }

const fittingBodies = 61

func startWithSmallAllowance(t *testing.T) (*broker.Broker, bt.Client, client) {
	b, _ := bt.StartBroker(t, smallAllowance)
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"memory_limit":{"bytes":1000000000000}}`, 200, 204)
	old := bt.NewClient(t, b)
	old.Declare("q", nil)
	old.Declare("out", nil)
	return b, old, connect(t, b, azure.ConnOptions{})
}

func TestBeyondTheAllowanceAReceiversMessagesAreRejected(t *testing.T) {
	b, old, c := startWithSmallAllowance(t)
	c.send("/queues/q", message("waits"))
	s := dialRaw(t, b).begin(0, wide)
	l, receiver := s.widenWindow(unsettled), s.receiver("/queues/q", settled)
	setDiskLimit(t, b, 1<<60)
	s.expect(wire.Flow)
	first := s.next
	for range fittingBodies {
		s.transfer(l, 0, largeBody)
	}
	s.expectOutcomes(first, fittingBodies, wire.Accepted)
	s.transfer(l, 0, largeBody)
	s.expectOutcomes(s.next-1, 1, wire.Rejected)
	s.transfer(l, more, largeBody[:10]) // A message of several frames gets one outcome.
	s.transfer(l, more, largeBody[10:99_000])
	s.transfer(l, 0, largeBody[99_000:])
	s.expectOutcomes(s.next-3, 1, wire.Rejected)
	s.credit(receiver, 0, 1, 0)
	s.expectMessage("waits")

	setDiskLimit(t, b, 1)
	s.expect(wire.Flow)
	s.transfer(l, 0, data("after"))
	s.expectOutcomes(s.next-1, 1, wire.Accepted)
	old.ExpectReady("out", fittingBodies+1)
}

func TestBeyondTheAllowanceASettledMessageWaits(t *testing.T) {
	b, old, _ := startWithSmallAllowance(t)
	s := dialRaw(t, b).begin(0, wide)
	l := s.widenWindow(settled)
	s.receiver("/queues/q", settled)
	setDiskLimit(t, b, 1<<60)
	s.expect(wire.Flow)
	for range fittingBodies + 1 { // The reader stops after the first message that doesn't fit.
		s.transfer(l, presettled, largeBody)
	}
	s.transfer(l, presettled, data("waits"))
	wait.For(t, "the messages within the bound", func() bool { return old.Messages("out") > fittingBodies })
	old.ExpectReady("out", fittingBodies+1)
	setDiskLimit(t, b, 1)
	wait.For(t, "the last message", func() bool { return old.Messages("out") == fittingBodies+2 })
}
