package membership

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
)

// foundersInterval is the pause between two rounds of watchFounders.
const foundersInterval = 10 * time.Second

// watchFounders finds the brokers in the member list that run in a cluster with other founders, such as a cluster that
// began as a standalone broker. A cluster's founders are the brokers that created it. The backbone never connects
// brokers with different founders, so without this check the operator would only see those brokers as down.
//
// watchFounders asks an unreachable broker only while a second cluster is likely: this broker has no majority,
// or has never met the unreachable broker. It asks no broker through external NATS, where a broker of any cluster
// might answer.
func (m *Member) watchFounders(ctx context.Context) {
	for m.Endpoint.Config().NATS == "" && base.Sleep(ctx, foundersInterval) == nil {
		isPartitioned := m.Life.Partitioned() != nil
		for _, p := range m.Cluster.Overview.Peers() {
			isLikely := !m.Cluster.Founding.IsActive() && (isPartitioned || !m.Cluster.Peers.HasMet(p.Name))
			m.Cluster.Peers.NoteOtherFounders(p.Name, isLikely && !p.Up && m.hasOtherFounders(ctx, p.Name))
		}
	}
}

// hasOtherFounders asks the named broker for its founders, and reports whether they differ from this broker's. It
// returns false without a clear answer.
func (m *Member) hasOtherFounders(ctx context.Context, name string) bool {
	own := m.Layout.Members().Founders
	// A joinRequest with Founders only asks, and joins nothing.
	request, _ := json.Marshal(joinRequest{Name: m.name, Member: noMember, Founders: own}) // It always encodes.
	reply, err := backbone.AskOnce(ctx, m.Endpoint.Config(), []string{m.Cluster.Roster.Address(name)}, request)
	if err != nil {
		return false
	}
	s := parseStanding(reply)
	return s != nil && s.Name == name && !s.IsEmpty && len(s.Founders) > 0 && !slices.Equal(s.Founders, own)
}
