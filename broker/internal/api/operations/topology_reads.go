package operations

import "github.com/mirrormq/mirrormq/internal/model/topology"

// Each of these functions is an argument for read. It copies a value out of one part of the topology. The part itself
// must not leave read, because it changes once the lock is released.

func unsortedQueues(s *topology.State) []*topology.Queue { return s.Registry().Unsorted() }
