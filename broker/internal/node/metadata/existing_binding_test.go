package metadata

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var existingBinding = &topology.Binding{Vhost: "/", Source: "amq.direct", Destination: "amq.fanout", ToExchange: true}

// changeBinding applies a bind or an unbind of existingBinding, and returns the entry's index.
func (s *lonelyStore) changeBinding(appendOp func([]byte, *topology.Binding) ([]byte, error)) uint64 {
	ops, err := appendOp(nil, existingBinding)
	testsupport.Must(s.t, err)
	return s.apply(ops)
}

func TestABindingIsConfirmedOnlyAfterAllCommittedChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLonelyStore(t)
		s.readIndex = s.changeBinding(topology.AppendBind) + 1
		confirmed := make(chan bool)
		go func() {
			exists, err := s.ConfirmBinding(t.Context(), existingBinding)
			if err != nil {
				t.Error(err)
			}
			confirmed <- exists
		}()
		synctest.Wait()
		s.changeBinding(topology.AppendUnbind)
		if <-confirmed {
			t.Error("BROKEN PROMISE: a binding is confirmed after its unbind was committed")
		}
	})
}

func TestABindingIsConfirmedOnlyOnceAllLateBrokersAreSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLonelyStore(t)
		s.admitAll()
		s.changeBinding(topology.AppendBind)
		for range 2 {
			exists, err := s.ConfirmBinding(t.Context(), existingBinding)
			testsupport.Must(t, err)
			var admitted []string
			s.View(func(state *topology.State) { admitted = state.Admitted() })
			if !slices.Equal(admitted, []string{"b1"}) {
				t.Fatalf("BROKEN PROMISE: a binding is confirmed while %v are admitted, want only b1", admitted)
			}
			if !exists || s.submissions != 1 {
				t.Errorf("the binding exists: %t, after %d submissions; want true, and only the skip", exists, s.submissions)
			}
		}
	})
}
