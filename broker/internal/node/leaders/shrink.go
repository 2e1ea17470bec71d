package leaders

import (
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A group shrinks if it gives up a replica without a successor: an operator has lowered the number of replicas,
// or has removed a broker. That replica may hold the only good copy of a stream's chunk, because damage on the
// other disks goes unnoticed until the chunk is read.
//
// So the leader first completes its own streams: it reads them, and repairs them from the other replicas. Only
// then does it remove the member. A leader never removes itself, so the checked copy stays.

// completionRetry is the least time from the beginning of a failed completion to the next attempt.
const completionRetry = 10 * time.Second

// completion is one attempt to complete (read and repair) a replica's streams, for one version of the member list.
type completion struct {
	version uint64
	began   time.Time
	// retryAfter is how long after its beginning a failed attempt may be repeated. It is 0 until the attempt has failed.
	retryAfter atomic.Int64
	succeeded  atomic.Bool
}

// mayShrink reports whether this leader may remove a member. If the group shrinks, that needs a successful
// completion for the current member list. mayShrink starts the completion, and returns false until it has
// succeeded.
func (e *election) mayShrink(now time.Time, id uint64) bool {
	members := e.Layout.Members()
	p, _ := e.Layout.Placement(e.group)
	// The group shrinks only if its new placement has fewer brokers than the previous one.
	if len(p.Brokers) >= len(p.Before) {
		return true
	}
	// If the id is not a broker's current one, its replica is lost already, and the removal gives up no data.
	if owner := members.OwnerOf(id); owner == nil || owner.RaftID() != id {
		return true
	}
	version := members.Version
	if last := e.completion; last == nil || last.isOver(now, version) {
		e.completion = &completion{version: version, began: now}
		e.complete(e.group, e.completion)
	}
	return e.completion.version == version && e.completion.succeeded.Load()
}

// isOver reports whether another attempt is due: this one has succeeded for another version of the member list, or
// has failed long enough ago.
func (k *completion) isOver(now time.Time, version uint64) bool {
	if k.succeeded.Load() {
		return k.version != version
	}
	retryAfter := time.Duration(k.retryAfter.Load())
	return retryAfter > 0 && now.Sub(k.began) >= retryAfter
}

// complete reads and repairs a group's streams in the background, and records the outcome in k.
func (e *election) complete(g entry.GroupID, k *completion) {
	group := e.Groups.Get(g)
	if group == nil || group.Streams() == nil {
		k.succeeded.Store(true)
		return
	}
	e.Spawn(func() {
		began := time.Now()
		err := group.Streams().Complete(e.Context)
		if err == nil {
			k.succeeded.Store(true)
			return
		}
		e.Logger.Error("a group keeps a replica that it should give up, because the leader's streams are damaged", "group", g, "err", err)
		k.retryAfter.Store(int64(max(completionRetry, 4*time.Since(began)))) // Limit the load: each attempt may read all streams.
	})
}
