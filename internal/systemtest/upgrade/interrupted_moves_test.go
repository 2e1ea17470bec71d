package upgrade

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// This file writes and checks the moves of format level 7, which copy a queue before they hand it over. No client can
// make such a move wait at a certain step. So many queues move back and forth, and the broker's exit finds them at
// different steps.

const (
	// A broker copies four queues at once. The others wait for their turn, or are handed over.
	shuttledQueues = 8
	// Every second queue has a message of this size, so that its copying takes a while.
	shuttledBytes = 1 << 20
	// leastResumedMoves is the number of moves that must be under way in a data set.
	leastResumedMoves = 3
)

// exitDuringMoves fills queues, and calls exit while they move. REQUIRES: the writer has one broker.
func (w *writer) exitDuringMoves(exit func()) {
	w.manifest.Devices.SwappedDots = false // The broker may exit before it has stored that setting.
	for i := range shuttledQueues {
		q := w.declare("/", fmt.Sprint("shuttled.", i+1), arguments{}, nil)
		w.publishSome(q, 3)
		if i%2 == 0 {
			w.publish("", q.name, amqp091.Publishing{Body: make([]byte, shuttledBytes)}, q)
		}
		get(w.t, w.on(0, "/"), q.name)
		q.messages[0].held, q.consumed = true, true
		w.manifest.Shuttled = append(w.manifest.Shuttled, q.name)
	}
	w.users("shuttled")
	w.producers("shuttled")
	delayed, retried := w.delays("shuttled", longTTL)
	w.manifest.Shuttled = append(w.manifest.Shuttled, "shuttled.produced", delayed.name, retried.name)

	ctx, cancel := context.WithCancel(w.t.Context())
	var shuttles sync.WaitGroup
	defer shuttles.Wait()
	defer cancel()
	var answered atomic.Int64
	api := w.http(0)
	for _, name := range w.manifest.Shuttled {
		shuttles.Go(func() {
			for group := uint32(1); ctx.Err() == nil; group = group%2 + 1 {
				if ask(ctx, "POST", api, "/api/cluster/move", apitypes.Relocation{Vhost: "/", Queue: name, Group: group}, nil) == nil {
					answered.Add(1)
				}
			}
		})
	}
	wait.For(w.t, "some moves of each queue", func() bool { return answered.Load() >= int64(3*len(w.manifest.Shuttled)) })
	exit()
}

// loggedMoves counts the moves that the first broker has finished in all its runs.
func (w *writer) loggedMoves() int {
	w.t.Helper()
	output, err := os.ReadFile(filepath.Join(w.brokers.Brokers[0].Config.Dir, "output.log"))
	must(w.t, err)
	return bytes.Count(output, []byte("a queue has moved"))
}

// awaitResumedMoves checks that a data set has moves under way: the restarted release finishes them unasked.
func (w *writer) awaitResumedMoves(before int) {
	w.t.Helper()
	if w.manifest.Shuttled == nil {
		return
	}
	wait.For(w.t, "the moves that the exit has interrupted", func() bool { return w.loggedMoves() >= before+leastResumedMoves })
}

// mustKnowMovedQueues checks that each broker has a checkpoint of version 14, which lists the queues that have moved away.
func (w *writer) mustKnowMovedQueues() {
	w.t.Helper()
	for i, b := range w.brokers.Brokers {
		if !hasFile(b.Config, "log/checkpoints/*", "MMQC\x0e") {
			w.t.Errorf("broker %s has no checkpoint of version 14, want one", w.manifest.Brokers[i])
		}
	}
}

// moveShuttled waits until the release's moves have ended by themselves. It then moves each of those queues again, into
// the group that may still have the remains of an interrupted move.
func (r *reader) moveShuttled() {
	r.t.Helper()
	if r.manifest.Shuttled == nil {
		return
	}
	wait.For(r.t, "the end of the release's moves", func() bool {
		var status apitypes.Cluster
		call(r.t, "GET", r.http[0], "/api/cluster", nil, &status)
		return status.QueuesRelocating == 0
	})
	for _, name := range r.manifest.Shuttled {
		beginMove(r.t, r.http[0], name)
	}
}
