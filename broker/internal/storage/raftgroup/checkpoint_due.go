package raftgroup

import (
	"time"

	"github.com/mirrormq/mirrormq/replicate"
)

// A group is calm while its log grows by less than calmBytes in restTime. It then doesn't wait for more growth: a checkpoint
// is due once it frees checkpointRatio times its own size, and at least minFreedBytes. So the log drops its segments one
// by one, and reuses each file. It would otherwise drop more at once than it keeps as spares, and fill new ones with zeros.
//
// Below restBytes the group also rests: see mustRetain.
const (
	restTime      = 5 * time.Second
	calmBytes     = 4 << 20
	restBytes     = 512 << 10
	minFreedBytes = 2 << 20
)

// rest watches a group's growth.
type rest struct {
	since time.Time
	grown int64
}

// look reports whether a period has just ended in which the group was calm, or has even rested.
func (r *rest) look(now time.Time) (isCalm, rests bool) {
	if now.Sub(r.since) < restTime {
		return false, false
	}
	isCalm = !r.since.IsZero() && r.grown < calmBytes
	rests = isCalm && r.grown < restBytes
	*r = rest{since: now}
	return isCalm, rests
}

func (k *Checkpointer) due() bool {
	return (k.requested && k.grown > 0) || (k.grown >= k.config.MinBytes && k.grown >= checkpointRatio*k.shrunkSize())
}

// shrunkSize returns the last checkpoint's size, less the share that the state has lost since.
func (k *Checkpointer) shrunkSize() int64 {
	const unweighed = 64 << 10 // A weight leaves some state out, so a small one says little.
	share := float64(k.state.Weight()+unweighed) / float64(k.lastWeight+unweighed)
	return int64(float64(k.lastSize) * min(share, 1))
}

// wouldFreeMuch counts the last checkpoint and all later entries, although waiting messages may keep some of those.
func (k *Checkpointer) wouldFreeMuch() bool {
	size := max(k.shrunkSize(), k.state.Weight())
	return k.grown > 0 && k.grown+k.lastSize >= max(minFreedBytes, checkpointRatio*size)
}

// mustRetain reports whether a mirror may need the entries before the ready checkpoint. Only the leader knows. A mirror
// keeps the end of its log in case it leads next, but at rest that serves only an absent broker.
func (k *Checkpointer) mustRetain(rests bool) bool {
	node := k.config.Node
	if rests && node.Status().Role == replicate.Follower && k.config.AllPresent != nil && k.config.AllPresent() {
		return false
	}
	return node.RetainFrom() < k.ready.at.Index
}
