package membership

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// removalInterval is how often a partitioned broker asks whether it was removed. A broker that was away
// during its removal doesn't know that it was removed, and the other brokers no longer talk to it.
const removalInterval = 3 * time.Second

// WatchRemoval stops this broker if it was removed from its cluster while it was away. The first
// check runs immediately, because otherwise removed brokers that restart together could form a
// majority of their old cluster and serve clients again. The callback passes a request to
// Member.Answer on another broker, and returns nil if no broker replies.
//
// If the topology has no leader in two checks in a row, WatchRemoval also asks for members that have joined without
// this broker's knowledge. Usually the leader's log brings that news. But a new member may be the only broker that
// can become the leader, and it may need this broker's vote.
func (m *Member) WatchRemoval(ask func(request []byte) []byte) {
	var lastCheckHadNoLeader bool
	for isFirst := true; isFirst || base.Sleep(m.Life.Context(), removalInterval) == nil; isFirst = false {
		leader, _ := m.Gateways.Get(entry.Topology).Known()
		isStuck := lastCheckHadNoLeader && leader == ""
		lastCheckHadNoLeader = leader == ""
		mustAsk := isFirst || isStuck || m.Life.Partitioned() != nil
		if !mustAsk {
			continue
		}
		question := m.removalQuestion()
		// While the topology's log is empty, the cluster may still be founding, and a missing leader is normal.
		if isStuck && !m.Cluster.Founding.AwaitsFirstEntry() {
			// Next is the number for the next joining broker. A receiver with a higher number knows of a join that
			// this broker has missed, and answers with its member list.
			question.Next = m.Layout.Members().Next
		}
		request, _ := json.Marshal(question) // A joinRequest always encodes.
		var answer joinAnswer
		switch {
		case json.Unmarshal(ask(request), &answer) != nil: // No broker has answered.
		case m.Endpoint.isUnrelated(m.Layout.Members(), answer.Members):
		case answer.Removed:
			m.end(answer.Members)
			return
		case answer.Lost: // The cluster was recovered, or its standby was promoted, without this broker.
			m.endLost(answer.Members)
			return
		case answer.Members != nil: // This broker has missed a join. It uses the list before the log delivers it.
			m.Metadata.AnticipateMembers(answer.Members)
		}
	}
}

// removalQuestion returns a request that doesn't ask to join, but whether the cluster has gone on without this broker.
func (m *Member) removalQuestion() joinRequest {
	return joinRequest{Name: m.name, Member: m.Layout.ID(), Cluster: m.Layout.Members().Cluster}
}

// askOthers sends a request to the other brokers. It connects as a non-member, because they would not talk to a removed
// member. It returns nil if no broker replies.
func (m *Member) askOthers(request []byte) []byte {
	var others []string
	for _, name := range m.Layout.Names() {
		if name != m.name {
			others = append(others, m.Cluster.Roster.Address(name))
		}
	}
	config := m.Endpoint.Config()
	// backbone.Ask checks that it could listen on config.Listen. This broker already listens there, so give it any free
	// port.
	config.Listen, config.Logger = "127.0.0.1:0", slog.New(slog.DiscardHandler)
	ctx, cancel := context.WithTimeout(m.Life.Context(), removalInterval)
	defer cancel()
	reply, err := backbone.Ask(ctx, config, others, request)
	if errors.Is(err, backbone.ErrRefused) {
		m.warnOfRefusal.Do(func() { m.Logger.Error("another broker refuses this one", "err", err) })
	}
	return reply // After an error, WatchRemoval asks again.
}

// hasRemoved builds the answer to the question whether the broker with the given raft id was removed
// and no longer votes in the topology's group. It returns errNotForThisBroker if the id is unknown or
// belongs to a current member.
func (m *Member) hasRemoved(ctx context.Context, id uint64) (answer joinAnswer, err error) {
	members := m.Metadata.Members()
	if members == nil || members.OwnerOf(id) == nil {
		return answer, errNotForThisBroker
	}
	if members.OwnerOf(id).Lost { // The cluster was recovered, or its standby was promoted, without that broker.
		return joinAnswer{Lost: true, Members: members}, nil
	}
	if members.OwnerOf(id).State != memberlist.Removed {
		return answer, errNotForThisBroker
	}
	votes, err := m.Gateways.Get(entry.Topology).Requests.HasMember(ctx, id)
	if err == nil && !votes { // While the broker still votes, the answer stays empty, so the broker keeps running.
		answer = joinAnswer{Removed: true, Members: members}
	}
	return answer, err
}

// end stops this broker with the fatal error placement.ErrRemoved. It persists the new member list, so
// that the broker knows about the removal at its next start.
func (m *Member) end(members *memberlist.Members) {
	// If a new broker has reused the name, don't store the list: at its next start, this
	// broker would mistake itself for the new one.
	if members != nil && members.Named(m.name) == nil {
		if err := m.KeepMembers(members); err != nil {
			m.Logger.Warn("can't record that this broker was removed", "err", err) // At its next start the broker asks the others.
		}
	}
	m.Life.Fail(placement.ErrRemoved)
}

// awaitRemoval stops this removed broker once it has left the topology's raft group. Until then its
// vote may be needed.
func (m *Member) awaitRemoval() {
	for base.Sleep(m.Life.Context(), time.Second) == nil {
		ctx, cancel := context.WithTimeout(m.Life.Context(), changeTimeout)
		member, err := m.Gateways.Get(entry.Topology).Requests.HasMember(ctx, m.Layout.ID())
		cancel()
		if err == nil && !member {
			m.end(m.Layout.Members())
			return
		}
	}
}
