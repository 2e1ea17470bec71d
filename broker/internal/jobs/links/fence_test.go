package links

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestAnAttemptCannotWriteOnceAnotherBrokerHasItsLink(t *testing.T) {
	attempts := make(chan *Attempt, 1)
	run := func(ctx context.Context, a *Attempt, nth int64) error {
		if nth == 1 {
			attempts <- a
		}
		return runUntilStopped(ctx, a, nth)
	}
	withEngine(t, time.Second, run, func(r *engineRig) {
		r.apply(topology.AppendRaiseFormatLevel(nil, topology.FenceLevel))
		r.put("1", topology.Guest)
		a := <-attempts
		writes := func(vhost string) (written bool, err error) {
			_, err = a.Config.Metadata.Change(context.Background(), topology.AppendPutVhost(nil, topology.Vhost{Name: vhost}))
			r.View(func(s *topology.State) { _, written = s.Vhost(vhost) })
			return written, err
		}
		if written, err := writes("in time"); !written || err != nil {
			r.t.Errorf("the link's own broker: written: %t, error %v; want a write", written, err)
		}
		var number uint64
		r.View(func(s *topology.State) { number = s.Assignments()[rigLink].Number })
		r.apply(topology.AppendAssignLink(nil, rigLink, number, "b2", false))
		if written, err := writes("late"); written || !errors.Is(err, topology.ErrFenced) {
			r.t.Errorf("the link's former broker: written: %t, error %v; want no write and %v", written, err, topology.ErrFenced)
		}
	})
}
