package operations

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// ReportedLinks implements metrics.Source.
func (s *Source) ReportedLinks() []apitypes.Link {
	if !s.isOpen.Load() {
		return nil
	}
	own := s.Links.Statuses()
	unassigned := slices.DeleteFunc(s.Links.Planned(), func(l apitypes.Link) bool {
		return l.Node != "" || slices.ContainsFunc(own, func(other apitypes.Link) bool { return other.Compare(&l) == 0 })
	})
	leads := func(g apitypes.ClusterGroup) bool { return g.ID == uint32(entry.Topology) && g.Leader == s.Name }
	if len(unassigned) > 0 && slices.ContainsFunc(s.Groups(), leads) {
		return append(own, unassigned...)
	}
	return own
}
