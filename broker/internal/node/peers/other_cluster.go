package peers

// A broker that is listed in --cluster may belong to another cluster. If both clusters were founded by brokers of
// the same names, that broker connects, and is marked as "foreign". If the founders differ, it never connects, and
// package membership finds it by asking it directly.

// OtherClusterText is logged for a listed broker that belongs to another cluster.
const OtherClusterText = "a listed broker belongs to another cluster: choose the cluster to keep, and empty the data directories of the other"

// MarkForeign stops trusting a connected broker of another cluster: the broker is shut out like one that has lost
// its data (peerWiped). MarkForeign reports whether the mark is new.
func (t *Table) MarkForeign(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	peer := t.mu.byName[name]
	if peer == nil || peer.state == peerAway || peer.isForeign {
		return false
	}
	peer.state, peer.isForeign, peer.level = peerWiped, true, 0
	return true
}

// NoteOtherFounders records whether an absent broker runs in a cluster with other founders. That only informs
// operators: the broker still counts as away.
func (t *Table) NoteOtherFounders(name string, has bool) {
	if t.markOtherFounders(name, has) {
		t.logger.Error(OtherClusterText, "broker", name)
	}
}

// markOtherFounders sets or clears the mark, and reports whether it is newly set.
func (t *Table) markOtherFounders(name string, has bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	peer := t.mu.byName[name]
	if peer == nil || peer.state != peerAway || peer.hasOtherFounders == has {
		return false
	}
	peer.hasOtherFounders = has
	return has
}
