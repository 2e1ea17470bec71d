package cluster

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// addressOf returns the backbone address of broker b. Three addresses may be known: the one that the operator gave
// (given), the one with which the backbone started (atStart), and the one in the member list (b.Backbone).
//
// For another broker, the operator's address comes first. It is ignored in two cases:
//
//  1. b has moved away from that address.
//  2. The address belongs to a removed founder that had the same name as b. The founders are the cluster's initial
//     brokers, and have the lowest broker numbers, so b's higher number reveals this case.
//
// Case 1 does not apply if the local broker was itself started at one of its former addresses. The whole cluster may
// then have moved back. The member list can't show that yet, because the brokers must reach each other before they
// can announce their addresses there.
func (r *Roster) addressOf(b *memberlist.Member) string {
	atStart := r.settings.Load().Peers[b.Name]
	if b.Name == r.layout.Self() {
		return cmp.Or(atStart, b.Backbone)
	}
	given, founders := r.given[b.Name], r.layout.Members().Founders
	hasMovedAway := placement.IsFormerAddress(b, given) && !r.atFormerAddress               // case 1
	reusesFounderName := slices.Contains(founders, b.Name) && int(b.Number) > len(founders) // case 2
	if hasMovedAway || reusesFounderName {
		return b.Backbone
	}
	// If b has never announced an address, a leader of release 0.2.0 may have set b.Backbone from its own flags.
	// That address may not work from this broker.
	if len(b.Announced) == 0 {
		return cmp.Or(given, atStart, b.Backbone)
	}
	return cmp.Or(given, b.Backbone)
}

// Address returns the address of a broker's backbone, or "" if the cluster has no such broker.
func (r *Roster) Address(name string) string {
	if _, b := r.member(name); b != nil {
		return r.addressOf(b)
	}
	return ""
}
