package links

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/federation"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/shovels"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Plan returns all links of the cluster. It is deterministic, and the result does not refer to s.
// The engine calls Plan under the topology's read lock, and only after State.LinksVersion has changed.
func Plan(s *topology.State) []link.Spec {
	return stopAfterTakeover(s, slices.Concat(shovels.Plan(s), shovels.PlanStatic(s), federation.Plan(s), planMoves(s)))
}

// stopAfterTakeover keeps a promoted site's links stopped, because the former site may still run them.
func stopAfterTakeover(s *topology.State, links []link.Spec) []link.Spec {
	if members := s.Members(); members != nil && members.LinksStopped {
		for i := range links {
			links[i].Problem = "this site was promoted: once the former site is down, run mirrormq standby start-links"
		}
	}
	return links
}

// Check returns why the value of a link's parameter is invalid. It returns "" for a valid value, and
// for a parameter that defines no link.
func Check(p parameters.Parameter, isAdministrator bool) (problem string) {
	switch p.Component {
	case parameters.ShovelComponent:
		problem = shovels.Check(p.Value, isAdministrator)
	case parameters.UpstreamComponent:
		problem = federation.CheckUpstream(p, isAdministrator)
	case parameters.UpstreamSetComponent:
		problem = federation.CheckUpstreamSet(p)
	}
	return problem
}
