package queuegroup

import (
	"errors"
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/capture"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// capture calls capture.Set.Open, and runs the group's rounds until that call returns.
func (u *leaderUnderTest) capture(part groupmsg.BacklogPart) (c *capture.Capture, err error) {
	u.t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		if c, err = u.Captures.Open(u.t.Context(), part, nil); err == nil {
			err = c.Complete(u.t.Context())
		}
	}()
	for {
		select {
		case <-done:
			return c, err
		default:
			u.run()
		}
	}
}

// A message that is consumed during a capture stays readable until the capture has read past it.
// Then the message's entry is released.
func TestCaptureKeepsConsumedMessagesReadable(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	const messages = 3 * capture.HoldChunk
	publish := func(i int) {
		body := fmt.Sprint("m", i)
		ops := queue.AppendEnqueue(raftgroup.TakeOps(), []entry.QueueID{linkQueue}, len(body))
		u.peers[0].Submit(&gateway.Submission{Ops: append(ops, body...)})
		u.run()
	}
	for i := range messages {
		publish(i)
	}
	var all groupmsg.BacklogPart
	c, err := u.capture(all)
	if err != nil {
		t.Fatal(err)
	}
	leaving, err := u.capture(groupmsg.BacklogPart{OnlyLeaving: true})
	if err != nil || leaving.Messages() != 0 {
		t.Fatalf("the capture of no leaving queues failed or is not empty (error: %v)", err)
	}
	if _, err := u.capture(all); !errors.Is(err, capture.ErrCapturing) {
		t.Errorf("a second capture returned %v, want ErrCapturing", err)
	}
	publish(messages) // This message is not part of the capture, so the capture does not keep its entry.
	u.peers[0].Submit(&gateway.Submission{Ops: queue.AppendSettle(raftgroup.TakeOps(), linkQueue, []entry.Range{{First: 1, Last: messages + 1}})})
	u.run()
	kept := func() (n int) {
		for i := range u.State().Applied() {
			if _, there := u.Replica.Bodies.Recent(i + 1); there {
				n++
			}
		}
		return n
	}
	leaving.Close() // The other capture still needs the entries.
	if n := kept(); n != messages {
		t.Errorf("%d entries are kept for %d messages, want one each", n, messages)
	}
	var m queue.Backlogged
	for i := range messages {
		if !c.Next(&m) {
			t.Fatalf("the capture ends early, after %d messages", i)
		}
		payload, err := c.Read(m.Ref.Index)
		if err != nil || string(payload[m.Ref.Offset:m.Ref.Offset+m.Ref.Size]) != fmt.Sprint("m", i) {
			t.Fatalf("message %d doesn't have its published body (error: %v)", i, err)
		}
		if n, most := kept(), messages-i+capture.HoldChunk; i%capture.HoldChunk == 0 && n > most {
			t.Errorf("%d entries are kept after %d messages, want at most %d", n, i, most)
		}
	}
	if c.Next(&m) {
		t.Errorf("the capture has an extra message: %+v", m)
	}
	c.Close()
	c.Close()
	if n := kept(); n != 0 {
		t.Errorf("%d entries are kept after the capture, want 0", n)
	}
	if c, err = u.capture(all); err != nil || c.Messages() != 0 {
		t.Errorf("the next capture failed or is not empty (error: %v)", err)
	}
	c.Close()
}
