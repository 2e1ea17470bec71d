package messaging

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// writerUnderTest is a connection's writer with one consumer and one basic.get. The test can
// simulate a pause of the process.
type writerUnderTest struct {
	*writer
	conn    *Connection
	t       *testing.T
	now     time.Time
	socket  bytes.Buffer
	owner   gateway.Ownership // the group's answer to OwnershipOf
	asked   int               // number of calls of OwnershipOf
	credits int
	a, got  *consumer
}

// owningGroup answers OwnershipOf with the value that the test sets.
type owningGroup struct {
	Group
	u *writerUnderTest
}

func (g owningGroup) OwnershipOf(gateway.OwnershipKey, entry.MessageID, uint32, uint32) gateway.Ownership {
	g.u.asked++
	return g.u.owner
}

func (g owningGroup) Credit(_ queue.ConsumerID, n int, _ []entry.Range) { g.u.credits += n }

func newWriterUnderTest(t *testing.T) *writerUnderTest {
	u := &writerUnderTest{t: t, now: time.Unix(1000, 0), owner: gateway.Owned}
	c := newClient(newTestService(nil, nil), &u.socket)
	c.service.config.Pause = pause.New(func() time.Time { return u.now })
	ch := testChannel(c)
	ch.state.Store(channelOpen)
	q := &topology.Queue{ID: 7, Name: "q"}
	from := &channelQueue{buffer: &groupBuffer{submitter: &c.submitter, id: 1, group: owningGroup{u: u}}, channel: ch, queue: q}
	u.a = &consumer{id: 1, tag: "a", channel: ch, queue: q, channelQueue: from}
	u.got = &consumer{channel: ch, queue: q, channelQueue: from, get: true}
	u.conn = c
	u.writer = newWriter(t.Context(), c)
	return u
}

func (u *writerUnderTest) put(to *consumer, id entry.MessageID) {
	o := &u.conn.outbox
	o.Lock()
	o.PutDelivery(delivery{to: to, message: id, ref: entry.Ref{Index: uint64(id)}, epoch: u.conn.service.config.Pause.Epoch()})
	o.Unlock()
}

func (u *writerUnderTest) cancel(s *consumer) {
	o := &u.conn.outbox
	o.Lock()
	o.PutEnd(delivery{to: s, isEnd: true})
	o.Unlock()
}

// pause simulates a pause longer than pause.Threshold.
func (u *writerUnderTest) pause() { u.now = u.now.Add(pause.Threshold + 1) }

// take returns the writer's next batch.
func (u *writerUnderTest) take() *outgoing {
	b, ok := take(u.conn, outgoing{})
	if !ok {
		u.t.Fatal("the outbox has ended, want a batch to write")
	}
	return &b
}

// expect writes the pending output and checks what reaches the socket.
func (u *writerUnderTest) expect(want string) {
	u.t.Helper()
	testsupport.Must(u.t, u.write(u.take()))
	u.expectWritten(want)
}

func (u *writerUnderTest) expectWritten(want string) {
	u.t.Helper()
	defer u.socket.Reset()
	if got := strings.TrimSpace(u.socket.String()); got != want {
		u.t.Errorf("the writer wrote %q, want %q", got, want)
	}
}

// Regression test: cancel-ok overtook deliveries that the writer held back after a process pause.
// But no delivery may follow cancel-ok.
func TestCancelOkFollowsDeliveriesThatAreHeldBack(t *testing.T) {
	u := newWriterUnderTest(t)
	u.put(u.a, 1)
	u.cancel(u.a)
	u.conn.outbox.Send(text("qos-ok"))
	u.pause()
	u.owner = gateway.Unknown
	u.expect("qos-ok")
	u.owner = gateway.Owned
	u.conn.outbox.RetryHeldBack()
	u.expect("1 ended")

	// The same must hold if the pause comes after the frames were encoded.
	u.put(u.a, 2)
	u.cancel(u.a)
	b := u.take()
	u.epoch = u.conn.service.config.Pause.Epoch()
	u.owner = gateway.Unknown
	testsupport.Must(t, u.writeSegments(b))
	u.pause()
	testsupport.Must(t, u.flush())
	u.expectWritten("")
	u.owner = gateway.Owned
	u.expect("2 ended") // The writer retries without a call of RetryHeldBack.

	// If no deliveries are held back, cancel-ok is sent at once.
	u.cancel(u.a)
	u.expect("ended")
}

// A client may ack all deliveries (tag 0) while some are still in the writer's buffer. Regression
// test: after a process pause, the writer removed those deliveries from the buffer. It did not
// give their credit back, and did not answer the basic.get.
func TestDeliveriesAckedBeforeTheyAreWrittenAreCredited(t *testing.T) {
	u := newWriterUnderTest(t)
	u.put(u.a, 1)
	u.put(u.got, 2)
	u.put(u.a, 3)
	b := u.take()
	testsupport.Must(t, u.writeSegments(b))
	u.a.channel.unacked.takeUpTo(2, func(uint64, unackedDelivery) {})
	u.pause()
	testsupport.Must(t, u.flush())
	u.writer.credit()
	u.expectWritten("empty")
	if u.credits != 1 || len(u.heldBack) != 1 {
		t.Errorf("%d deliveries were credited and %d held back, want 1 and 1", u.credits, len(u.heldBack))
	}
	u.expect("3")
}

// Regression test: every write scanned all held-back deliveries.
func TestStaleDeliveriesAreCheckedOnlyWhenALeaderHasAnswered(t *testing.T) {
	u := newWriterUnderTest(t)
	const n = 1000
	for i := range n {
		u.put(u.a, entry.MessageID(i+1))
	}
	u.pause()
	u.owner = gateway.Unknown
	u.expect("")
	for range n {
		u.conn.outbox.Send(text("qos-ok"))
		u.expect("qos-ok")
	}
	if u.asked > 10 {
		t.Errorf("the group was asked %d times, want at most 10", u.asked)
	}
	u.owner = gateway.Reassigned
	u.conn.outbox.RetryHeldBack()
	u.expect("")
	if u.credits != n || len(u.heldBack) > 0 {
		t.Errorf("%d of %d deliveries were credited and %d held back, want all credited", u.credits, n, len(u.heldBack))
	}
}

// The broker that had the queue may run again, and has other messages under these references then.
func TestWaitingDeliveriesEndWithTheirQueueInAnotherBrokersMemory(t *testing.T) {
	u := newWriterUnderTest(t)
	u.a.queue.Group = u.conn.service.metadata.MemoryGroup() + 1
	u.a.channelQueue.buffer.id = u.a.queue.Group
	u.put(u.a, 1)
	u.conn.consumers.endWithoutQueue(u.a, false)
	u.expect("")
}

// Regression test: the flush before a message with large headers and a small body noticed a pause, and held the
// earlier deliveries back. That message then overtook them, unchecked.
func TestAMessageWithLargeHeadersIsHeldBackAfterAPause(t *testing.T) {
	u := newWriterUnderTest(t)
	u.put(u.a, 1)
	u.put(u.a, 2)
	b := u.take()
	b.Deliveries[1].ref.Size = largeBody
	u.epoch = u.conn.service.config.Pause.Epoch()
	u.owner = gateway.Unknown
	u.pause()
	testsupport.Must(t, u.writeSegments(b))
	testsupport.Must(t, u.flush())
	u.expectWritten("")
	u.owner = gateway.Owned
	u.expect("1 2")
}
