package peers

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/replicate"
)

// A broker that has lost its data is called "wiped". It becomes a "replacement" when it restarts with
// a new raft id. Package cluster lists the steps that replace a wiped broker.
//
// The table recognizes a wiped broker by a known name with another incarnation (the id of a data directory). A new
// broker that has joined under a former member's name looks the same. So it too counts as wiped, until this broker
// learns of the join (see Admit).

const (
	// notifyInterval is how often a broker is told that it has lost its data.
	notifyInterval = time.Second
	// replaceTimeout is how long an operator's replace command stays valid. Only the topology group
	// needs the command; the other groups then admit the replacement automatically.
	replaceTimeout = 30 * time.Second
)

// hasNewID reports whether a wiped peer is a replacement, or has joined under a former member's name. Its raft id is
// then new.
func hasNewID(p *peer) bool {
	return !p.isAbandoned && (placement.IsReplacement(p.incarnation) || p.joined)
}

// AcceptsRaft reports whether a broker's raft messages are passed to raft. That is the case if the sender is trusted,
// that is, reachable and not wiped. It is also the case for a wiped sender with a new raft id. While this broker was
// down, that sender may have become a member, and even the topology's leader. The log entry that makes it a member
// then comes from the sender itself, so refusing its messages would keep this broker from ever trusting it.
func (t *Table) AcceptsRaft(from string) bool {
	p := t.get(from)
	return p.state == peerTrusted || (p.state == peerWiped && hasNewID(&p))
}

// MayReceiveRaft reports whether raft messages may be sent to a broker. A wiped broker that still
// has its initial raft id must get no messages, or it would act as a member.
func (t *Table) MayReceiveRaft(name string) bool {
	p := t.get(name)
	return p.state != peerWiped || hasNewID(&p)
}

// ToNotify returns the brokers that need a peermsg.Wiped now, as a map from name to incarnation.
// These are the wiped brokers that still have their initial raft id, and the abandoned ones.
func (t *Table) ToNotify() map[string]uint64 {
	incarnations := make(map[string]uint64)
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for name, peer := range t.mu.byName {
		if peer.state == peerWiped && !hasNewID(peer) && now.Sub(peer.notified) >= notifyInterval {
			peer.notified = now
			incarnations[name] = peer.incarnation
		}
	}
	return incarnations
}

// ApproveReplacement records an operator's replace command.
func (t *Table) ApproveReplacement(name string, replacement uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if peer := t.mu.byName[name]; peer != nil {
		peer.replacement, peer.replacementUntil = replacement, time.Now().Add(replaceTimeout)
	}
}

// Replacements returns the ids of the reachable replacements that should be members of the groups, by
// broker name. Each of these replacements is already trusted, or an operator has approved it. A recovery approves the
// replacements of the brokers whose data it gives up.
func (t *Table) Replacements(now time.Time) map[string]uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	var ids map[string]uint64 // Allocated lazily: this runs at every tick and usually finds none.
	for name, peer := range t.mu.byName {
		// A replacement's incarnation is also its raft id.
		if !placement.IsReplacement(peer.incarnation) || peer.isAbandoned {
			continue
		}
		isApproved := peer.replacement == peer.incarnation && now.Before(peer.replacementUntil)
		if peer.state == peerTrusted || isApproved || t.layout.Members().Named(name).IsAbandoned() {
			if ids == nil {
				ids = make(map[string]uint64)
			}
			ids[name] = peer.incarnation
		}
	}
	return ids
}

// Admit marks as trusted the wiped brokers that have become members again, and returns their names. The argument
// holds the topology's raft members. A replacement is found among them by its incarnation, which is also its raft
// id. A broker that has joined under a former member's name is found in the layout.
func (t *Table) Admit(m replicate.Members) (admitted []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range t.layout.BothSites() {
		peer := t.mu.byName[name]
		if peer.state != peerWiped || peer.isAbandoned {
			continue
		}
		if m.Has(peer.incarnation) || peer.incarnation == t.layout.JoinedIncarnation(name) {
			peer.state, peer.since, peer.isForeign = peerTrusted, time.Now(), false
			t.mu.incarnations[name] = peer.incarnation
			admitted = append(admitted, name)
		}
	}
	return admitted
}

// HearsJoined checks the sender's raft id in a message from a peer that seems to be wiped. The peer may instead be
// a new member with a former member's name, of whose join this broker doesn't know yet. A joining broker derives
// its raft id from its incarnation. So if the two match, the peer has joined and kept its data since. HearsJoined
// then sets peer.joined, and returns true.
func (t *Table) HearsJoined(name string, id uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	peer := t.mu.byName[name]
	if peer == nil || peer.state != peerWiped || id != placement.JoinedID(peer.incarnation) {
		return false
	}
	peer.joined = true
	return true
}

// joinedAs returns the peer that joined with the given raft id and is not yet in the member list,
// or "" if there is no such peer.
func (t *Table) joinedAs(id uint64) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, peer := range t.mu.byName {
		if peer.joined && id == placement.JoinedID(peer.incarnation) {
			return name
		}
	}
	return ""
}

// BrokerOf returns the name of the broker with a raft id, or "". Unlike the layout, it also knows the
// brokers that HearsJoined has recognized.
func (t *Table) BrokerOf(id uint64) string {
	if name := t.layout.Name(id); name != "" || !placement.IsJoinedID(id) {
		return name
	}
	return t.joinedAs(id)
}
