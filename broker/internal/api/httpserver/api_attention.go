package httpserver

import (
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// attention responds with everything that needs attention, in one vhost or in all that the user may see.
func (s *summaryHandlers) attention(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkPath(w, r, args) {
		return
	}
	in := shownVhosts(r, args)
	shown := make(map[string]bool) // Permissions are checked here, so that no lock is held meanwhile.
	for _, v := range read(s.topology, (*topology.State).Vhosts) {
		shown[v.Name] = in(v.Name)
	}
	found := shownTo(viewerOf(r), s.sampler.Attention(shown))
	if len(args) == 0 && viewerOf(r).has(monitoring) {
		found = slices.Insert(found, 0, s.mqttAPI.mqttAttention()...)
		cluster := s.broker.Cluster()
		found = slices.Insert(found, 0, sampling.HealthAttention(cluster.Brokers)...)
		found = slices.Insert(found, 0, sampling.OtherClusterAttention(cluster.Brokers)...)
		found = append(found, sampling.ClockAttention(cluster.Brokers)...)
		found = append(found, sampling.StandbyAttention(cluster.Standbys)...)
		found = append(found, sampling.ZoneAttention(cluster.ZoneRisks)...)
		found = append(found, sampling.UpgradeAttention(cluster.Upgrade)...)
	}
	writeJSON(w, found)
}

// shownTo removes from the cases the clients and the files that the viewer may not see.
func shownTo(v *viewer, found []apitypes.Attention) []apitypes.Attention {
	for _, a := range found {
		for i := range a.Cases {
			if !v.has(monitoring) {
				a.Cases[i].File = ""
			}
			if c := &a.Cases[i]; c.Channel != nil && !v.owns(c.Channel.User) {
				c.Channel, c.ConsumerTag = nil, ""
			}
		}
	}
	return found
}
