package membership

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// takeoverInterval is how often a broker asks the unconnected standbys whether one of them was promoted.
const takeoverInterval = 2 * time.Second

// watchTakeover stops this broker once a standby of its cluster has been promoted, so that the two sites don't both
// go on serving clients. A promoted standby has a new cluster and has left this backbone, so it only seems to be
// down. watchTakeover therefore connects to the absent standbys as a non-member, and asks what has become of this
// broker's cluster. A promoted standby answers Lost: the cluster continues without this broker.
func (m *Member) watchTakeover(ctx context.Context) {
	config := m.Endpoint.Config()
	config.Logger = slog.New(slog.DiscardHandler)
	for base.Await(ctx, m.Cluster.Peers.NextChange, m.missesStandby) == nil {
		request, _ := json.Marshal(m.removalQuestion()) // It always encodes.
		brief, cancel := context.WithTimeout(ctx, removalInterval)
		reply, err := backbone.AskOnce(brief, config, m.addressesOf(m.absentStandbys()), request)
		cancel()
		if err == nil && m.endIfLost(reply) {
			return
		}
		if base.Sleep(ctx, takeoverInterval) != nil {
			return
		}
	}
}

// watchTakeoverByName helps watchTakeover on external NATS, which gives that function's question to a random broker.
// It can't replace watchTakeover, because the promoted cluster may have gone on without the standby of that name.
func (m *Member) watchTakeoverByName(ctx context.Context) {
	for m.Endpoint.Config().NATS != "" && ctx.Err() == nil && base.Await(ctx, m.Cluster.Peers.NextChange, m.missesStandby) == nil {
		request, _ := json.Marshal(m.removalQuestion()) // It always encodes.
		if names := m.absentStandbys(); len(names) > 0 && m.askByName(ctx, names, request, m.endIfLost) {
			return
		}
	}
}

func (m *Member) missesStandby() bool { return len(m.absentStandbys()) > 0 }

// absentStandbys returns the names of the other standbys that are not connected and trusted.
func (m *Member) absentStandbys() (names []string) {
	for _, name := range m.Layout.Standbys() {
		if name != m.name && !m.Cluster.Peers.Trusted(name) {
			names = append(names, name)
		}
	}
	return names
}

func (m *Member) addressesOf(names []string) (addresses []string) {
	for _, name := range names {
		addresses = append(addresses, m.Cluster.Roster.Address(name))
	}
	return addresses
}

// endIfLost stops this broker if a reply says that its cluster has gone on without it, and reports whether it did.
func (m *Member) endIfLost(reply []byte) bool {
	var answer joinAnswer
	if json.Unmarshal(reply, &answer) != nil || !answer.Lost || m.Endpoint.isUnrelated(m.Layout.Members(), answer.Members) {
		return false
	}
	m.endLost(answer.Members)
	return true
}

// isUnrelated reports whether the member list in an answer comes from a cluster that only shares external NATS with this
// broker's. That cluster goes by the raft id, and founders with the same names have the same ids in all clusters.
func (l *Endpoint) isUnrelated(own, other *memberlist.Members) bool {
	switch {
	case other == nil || l.isInPlaceOf(other):
		return false
	case own.Cluster == 0: // This founder has not received its cluster's first member list.
		return !slices.ContainsFunc(other.Brokers, l.knows)
	}
	return other.Cluster != own.Cluster && other.Takeover.Of(own.Cluster) == nil
}

// endLost stops this broker, because a new cluster has taken the place of this broker's cluster. The argument is
// the new cluster's member list, or nil if the answer has none. If that list records a takeover of
// this broker's cluster, a standby was promoted. Otherwise whyLost gives the reason.
func (m *Member) endLost(successor *memberlist.Members) {
	if successor != nil && successor.Takeover.Of(m.Layout.Members().Cluster) != nil {
		m.OnTakeover(successor)
	} else {
		m.Life.Fail(whyLost(m.Layout.Members(), successor))
	}
}

// whyLost explains the end of a cluster that no standby has taken over. Usually an operator has run "mirrormq
// recover". But through external NATS, a promoted site also answers the empty founders that have replaced its former
// site, because they have the same raft ids.
func whyLost(own, successor *memberlist.Members) error {
	if successor != nil && successor.Takeover != nil && own.Takeover == nil {
		return replacedError{successor.Takeover.Broker}
	}
	return placement.ErrLost
}
