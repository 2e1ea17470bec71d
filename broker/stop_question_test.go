package broker_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// A move of messages waits until its broker has the newest topology, and this broker gets no more entries.
func TestAStopEndsTheRequestsOfOtherBrokers(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	b := c.Brokers["b1"]
	bt.NewClient(t, b).Declare("q", nil)
	c.dropRaftFrom("b2", "b1")
	c.dropRaftFrom("b3", "b1")
	answered := b.AnswerDuringStop(`{"Method": "POST", "Path": "queues/%2f/q/messages/retry", "Body": {}}`)

	delete(c.Brokers, "b1") // The cluster's clean-up would wait for a stop that hangs.
	grace, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	stopped := make(chan error, 1)
	go func() { stopped <- b.Stop(grace) }()
	select {
	case <-stopped:
	case <-time.After(bt.Timeout):
		t.Fatal("the broker still waits for the request, want it to stop")
	}
	if answer := <-answered; !bytes.Contains(answer, []byte(context.Canceled.Error())) {
		t.Errorf("the answer is %q, want it to say that the request was cancelled", answer)
	}
}
