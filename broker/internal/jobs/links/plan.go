package links

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Plan returns all links of the cluster. It is deterministic, and the result does not refer to s.
// The engine calls Plan under the topology's read lock, and only after State.LinksVersion has changed.
func Plan(s *topology.State) []Spec {
	return slices.Concat(planShovels(s), planStaticShovels(s), planFederation(s), planMoves(s))
}

// Check returns why the value of a link's parameter is invalid. It returns "" for a valid value, and
// for a parameter that defines no link.
func Check(p topology.Parameter, isAdministrator bool) (problem string) {
	switch p.Component {
	case topology.ShovelComponent:
		problem = checkShovel(p.Value, isAdministrator)
	case topology.UpstreamComponent:
		problem = checkUpstream(p, isAdministrator)
	case topology.UpstreamSetComponent:
		problem = checkUpstreamSet(p)
	}
	return problem
}
