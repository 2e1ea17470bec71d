package broker

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// removalInterval is how often a cut-off broker asks whether it was removed. A broker that was away
// during its removal doesn't know about it, and the others no longer talk to it.
const removalInterval = 3 * time.Second

// watchRemoval ends this broker once it learns that it was removed from its cluster while it was
// away. It first asks right at the start, because a majority of an abandoned cluster could come
// back together and serve clients again. In production, ask is askWhetherRemoved.
func (b *Broker) watchRemoval(ask func() joinAnswer) {
	for starts := true; starts || base.Sleep(b.context, removalInterval) == nil; starts = false {
		if !starts && b.cutOff() == nil {
			continue
		}
		switch answer := ask(); {
		case answer.Removed:
			b.end(answer.Members)
			return
		case answer.Lost:
			b.fail(ErrLost)
			return
		}
	}
}

// askWhetherRemoved asks the other brokers, connecting as a non-member. The answer is empty if no
// broker replies.
func (b *Broker) askWhetherRemoved() (answer joinAnswer) {
	var others []string
	for _, name := range b.layout.Names() {
		if name != b.config.Name {
			others = append(others, b.cluster.Address(name))
		}
	}
	config := b.linkConfig()
	config.Listen, config.Logger = "127.0.0.1:0", slog.New(slog.DiscardHandler) // This broker's own address is in use.
	request, _ := json.Marshal(joinRequest{Name: b.config.Name, Member: b.layout.ID()})
	ctx, cancel := context.WithTimeout(b.context, removalInterval)
	defer cancel()
	reply, err := backbone.Ask(ctx, config, others, request)
	if err != nil || json.Unmarshal(reply, &answer) != nil {
		return joinAnswer{}
	}
	return answer
}

// hasRemoved answers whether the broker with the given raft id was removed and no longer votes in
// the topology's group. It returns errNotMeant if the id is unknown or still a member.
func (b *Broker) hasRemoved(ctx context.Context, id uint64) (answer joinAnswer, err error) {
	m := b.metadata.Members()
	if m == nil || m.OwnerOf(id) == nil {
		return answer, errNotMeant
	}
	if m.OwnerOf(id).Lost {
		return joinAnswer{Lost: true}, nil
	}
	if m.OwnerOf(id).State != topology.Removed {
		return answer, errNotMeant
	}
	votes, err := b.gateways.Get(entry.Topology).HasMember(ctx, id)
	if err == nil && !votes {
		answer = joinAnswer{Removed: true, Members: m}
	}
	return answer, err
}

// end fails this broker with ErrRemoved. It persists the new members, so that the next start knows
// about the removal.
func (b *Broker) end(members *topology.Members) {
	another := members != nil && slices.ContainsFunc(members.Brokers, func(m topology.Member) bool { return m.Name == b.config.Name && m.State != topology.Removed })
	if members != nil && !another { // If the name was reused, the next start would mistake itself for the new broker.
		if err := b.copies.keepMembers(members); err != nil {
			b.logger.Warn("can't record that this broker was removed", "err", err) // The next start asks the others.
		}
	}
	b.fail(ErrRemoved)
}
