package grouping_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// endingTopology fails each wait once its loop has ended, as metadata.Store does.
type endingTopology struct {
	grouping.Topology
	loop context.Context
}

func (e endingTopology) Await(ctx context.Context, holds func(*topology.State) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.loop, cancel)()
	err := e.Topology.Await(ctx, holds)
	if err != nil && e.loop.Err() != nil {
		return errors.New("the disk has failed")
	}
	return err
}

// A failed disk ends the topology's loop, and the broker runs on. A job that remained would retry without a pause.
func TestTheMoverAndItsJobsEndWithTheTopologysLoop(t *testing.T) {
	for step, prepare := range map[string]func(*moveTest){
		"the hold": func(u *moveTest) { u.SetMove(u.q.ID, topology.Move{To: u.to}) },
		"the wait for reports": func(u *moveTest) {
			u.HandOver(u.q, u.to)
			u.SetMove(u.q.ID, topology.Move{To: u.to, HandedOver: true})
		},
	} {
		runMoveTest(t, func(t *testing.T, u *moveTest) {
			loop, endLoop := context.WithCancel(t.Context())
			u.mover.Topology = endingTopology{u.mover.Topology, loop}
			u.mover.Unflushed = func(uint64) []string { return []string{"b2"} }
			u.mover.AwaitFlushed = func(ctx context.Context, _ uint64) bool {
				endLoop()
				_ = base.Sleep(ctx, time.Second)
				return false
			}
			prepare(u)
			ended := make(chan struct{}, 1)
			go func() {
				u.mover.Run(t.Context())
				ended <- struct{}{}
			}()
			<-loop.Done()
			synctest.Wait()
			if len(ended) == 0 {
				t.Errorf("%s: the mover runs on after the topology's loop, want it to end at once", step)
			}
		})
	}
}
