package grouping_test

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/storetest"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestConcurrentDeclaresGetDifferentGroups(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		assigner := grouping.NewAssigner(s, s.Gateways, s.Layout, func() []string { return nil }, true)
		first, firstDone := assigner.Assign(&topology.Queue{ID: 1, Durable: true})
		defer firstDone()
		second, secondDone := assigner.Assign(&topology.Queue{ID: 2, Durable: true})
		defer secondDone()
		if first == second {
			t.Errorf("both queues got group %d, want one queue in each group", first)
		}
	})
}
