package gateway

import (
	"errors"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Regression test: on an overloaded machine, publishes waited for longer than --publish-timeout. The
// Client nacked them, although the leader applied them later.
func TestPublishDoesNotTimeOutWhileResultsArrive(t *testing.T) {
	now := time.Now()
	w := NewClient(Config{Group: 1, Session: 7, Voters: 3})
	w.Timeout = time.Minute
	w.Now = func() time.Time { return now }
	w.Remote = link(func(groupmsg.Message) bool { return true })
	told := make(map[int]error)
	for i := range 3 {
		w.Submit(&Submission{Ops: []byte("publish"), Done: func(o raftgroup.Outcome) { told[i] = o.Err }})
	}
	w.SetLeader("b2", 3)
	w.Receive("b2", groupmsg.Message{Term: 3, Body: groupmsg.Accepted{Greeting: 1}})
	for i := range uint64(2) {
		now = now.Add(50 * time.Second)
		w.Receive("b2", groupmsg.Message{Term: 3, Body: groupmsg.Results{appliedAt(1+i, 9)}})
		w.Tick()
	}
	if len(told) != 2 || told[0] != nil || told[1] != nil {
		t.Fatalf("the outcomes are %v, want two successes", told)
	}
	now = now.Add(time.Minute)
	w.Tick()
	if !errors.Is(told[2], raftgroup.ErrPublishTimeout) {
		t.Errorf("the outcomes are %v, want ErrPublishTimeout for the third publish", told)
	}
}

// Without a leader, a publish is nacked at its timeout. Acks never time out, even if they share a
// submission with such a publish. If acks timed out, the acked messages would be redelivered.
func TestWithoutALeaderPublishesAreNackedAndAcksWait(t *testing.T) {
	now := time.Now()
	w := NewClient(Config{Group: 1, Session: 7, Voters: 3})
	w.Timeout = time.Minute
	w.Now = func() time.Time { return now }
	told := make(map[string]error)
	hand := func(name string, acks, awaited bool) {
		w.Submit(&Submission{Ops: []byte(name), NoTimeout: acks, WantsConfirm: awaited, Done: func(o raftgroup.Outcome) { told[name] = o.Err }})
	}
	hand("publish", false, true)
	hand("acks", true, false)
	hand("both", true, true)
	w.Tick()
	if len(told) != 0 {
		t.Fatalf("the outcomes before the timeout are %v, want none", told)
	}
	now = now.Add(2 * time.Minute)
	w.Tick()
	w.Tick()
	if len(told) != 2 || !errors.Is(told["publish"], raftgroup.ErrPublishTimeout) || !errors.Is(told["both"], raftgroup.ErrPublishTimeout) {
		t.Errorf("the outcomes are %v, want ErrPublishTimeout for the two submissions with publishes", told)
	}
	var sent []string
	w.Remote = link(func(m groupmsg.Message) bool {
		if submit, isSubmit := m.Body.(*groupmsg.Submit); isSubmit {
			sent = append(sent, string(submit.Ops))
		}
		return true
	})
	w.SetLeader("b2", 3)
	if len(sent) != 2 || sent[0] != "acks" || sent[1] != "both" {
		t.Errorf("the leader got %q, want the two submissions with acks", sent)
	}
	w.Receive("b2", groupmsg.Message{Term: 3, Body: groupmsg.Accepted{Greeting: 1}})
	w.Receive("b2", groupmsg.Message{Term: 3, Body: groupmsg.Results{appliedAt(2, 9), appliedAt(3, 9)}})
	if told["acks"] != nil || len(told) != 3 {
		t.Errorf("the final outcomes are %v, want three, with success for the acks", told)
	}
}

// Without a leader, a transaction fails at its timeout. Its acks are still retried, like any other
// acks. Without the retry, the acked messages would be delivered again as new messages.
func TestAcksOfTimedOutTransactionReachNextLeader(t *testing.T) {
	const q, channel = entry.QueueID(1), queue.ChannelID(1)
	now := time.Now()
	w := NewClient(Config{Group: 1, Session: 7, Voters: 3})
	w.Timeout = time.Minute
	w.Now = func() time.Time { return now }
	w.mu.channels.delivered(&queue.Delivery{Channel: channel, Queue: q, Message: 5}, byGet)
	told := make(map[string]int)
	hand := func(name string, settled ...groupmsg.Settlement) {
		w.Submit(&Submission{
			Ops: []byte(name), Quorum: replicate.QuorumMajority, Settlements: settled, NoTimeout: len(settled) > 0, WantsConfirm: true,
			Done: func(o raftgroup.Outcome) {
				testsupport.ExpectError(t, name, o.Err, raftgroup.ErrPublishTimeout)
				told[name]++
			},
		})
	}
	hand("publishes")
	hand("acks and publishes", groupmsg.Settlement{Channel: channel, Queue: q, Ranges: []entry.Range{{First: 5, Last: 5}}, Requeued: false})
	now = now.Add(2 * time.Minute)
	w.Tick()
	w.Tick()
	if len(told) != 2 {
		t.Errorf("the completed submissions are %v, want two", told)
	}
	w.CloseChannel(channel, func() {}) // The failed commit closes the connection.
	var sent []*groupmsg.Submit
	w.Remote = link(func(m groupmsg.Message) bool {
		if submit, isSubmit := m.Body.(*groupmsg.Submit); isSubmit {
			sent = append(sent, submit)
		}
		return true
	})
	w.SetLeader("b2", 3)
	if len(sent) != 1 || string(sent[0].Ops) != "acks and publishes" || len(sent[0].Settlements) != 1 {
		t.Fatalf("the leader got %v, want only the transaction that has acks, with one settlement", sent)
	}
	w.Receive("b2", groupmsg.Message{Term: 3, Body: groupmsg.Accepted{Greeting: 1}})
	w.Receive("b2", groupmsg.Message{Term: 3, Body: groupmsg.Results{appliedAt(sent[0].Seq, 9)}})
	if told["publishes"] != 1 || told["acks and publishes"] != 1 {
		t.Errorf("the completion counts are %v, want 1 each", told)
	}
}
