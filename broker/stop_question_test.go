package broker_test

import (
	"context"
	"encoding/binary"
	"net/http"
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// Without a majority, a move of messages waits for the topology's leader.
func TestAStopEndsTheRequestsOfOtherBrokers(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	b := c.Brokers["b1"]
	bt.NewClient(t, b).Declare("q", nil)
	c.Stop("b2", "b3")
	answered := b.BeginAnswer(`{"Method": "POST", "Path": "queues/%2f/q/messages/retry", "Body": {}}`)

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
	if answer := <-answered; len(answer) < 2 || binary.BigEndian.Uint16(answer) < http.StatusInternalServerError {
		t.Errorf("the answer is %q, want a status of 500 or more", answer)
	}
}
