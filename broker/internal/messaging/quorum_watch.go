package messaging

import (
	"errors"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// The Go SDK has its own copies of these names.
const (
	// shortageProperty is true in the properties of a client that wants to hear which brokers its publishes wait for.
	shortageProperty = "mirrormq_hears_quorum"
	// shortagePrefix begins such a notice. Like the warning of a partition, it takes the form of connection.blocked.
	shortagePrefix = "mirrormq_quorum: "
)

// shortageInterval is the time between two checks of a connection's waiting publishes.
const shortageInterval = 500 * time.Millisecond

// QuorumShortage names the brokers that the ack quorum of a waiting publish lacks, or that of the last one that has
// failed. It returns "" if no such broker is known. Safe from any goroutine.
func (c *Connection) QuorumShortage() string { return c.quorums.shortage() }

// quorumWatch finds out which missing brokers hold up a connection's publishes. It examines each submission that times
// out. A quorum above the majority can fail while the cluster works, so those submissions are also examined while
// they wait. Safe from any goroutine.
type quorumWatch struct {
	service *Service
	client  *clientInfo
	peer    Peer
	outbox  *output
	life    *lifecycle

	mu struct {
		sync.Mutex
		waiting  map[quorumOfGroup]int // the number of watched submissions
		isTimed  bool                  // a call of check is scheduled
		shortage string
	}
}

type quorumOfGroup struct {
	group  entry.GroupID
	quorum replicate.Quorum
}

// isWatched also holds for the rare numbers that are not above the majority, because the majority may change.
func isWatched(s *submission) bool {
	return s.Quorum != replicate.QuorumMajority && s.Quorum != replicate.QuorumLeader
}

// begin takes each submission before its group gets it.
func (w *quorumWatch) begin(s *submission) {
	if !isWatched(s) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.waiting == nil {
		w.mu.waiting = make(map[quorumOfGroup]int)
	}
	w.mu.waiting[quorumOfGroup{s.buffer.id, s.Quorum}]++
	if !w.mu.isTimed {
		w.mu.isTimed = true
		time.AfterFunc(shortageInterval, w.check)
	}
}

// end takes a submission's outcome before the client gets its answer.
func (w *quorumWatch) end(s *submission, o *raftgroup.Outcome) {
	if !isWatched(s) && o.Err == nil && len(o.Ops) == 0 {
		return
	}
	key, shortage := quorumOfGroup{s.buffer.id, s.Quorum}, ""
	if errors.Is(o.Err, raftgroup.ErrPublishTimeout) {
		shortage = w.examine(key)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.shortage = shortage
	if isWatched(s) {
		w.mu.waiting[key]--
	}
}

func (w *quorumWatch) examine(key quorumOfGroup) string {
	absent := w.service.config.AbsentReplicas
	if absent == nil || key.group >= entry.Volatile {
		return ""
	}
	return w.service.quorums.Load().Shortage(key.quorum, absent(key.group))
}

// check examines the waiting submissions, and schedules itself again while there are any.
func (w *quorumWatch) check() {
	waiting, shortage := w.takeWaiting(), ""
	if len(waiting) == 0 {
		return
	}
	for _, key := range waiting {
		shortage = max(shortage, w.examine(key)) // Of several, take the same one each time.
	}
	w.mu.Lock()
	w.mu.shortage = shortage
	w.mu.Unlock()
	if shortage != "" && w.client.properties[shortageProperty] == true {
		w.outbox.SendIfIdle(func(dst []byte) []byte { return w.peer.AppendBlocked(dst, shortagePrefix+shortage) })
	}
	time.AfterFunc(shortageInterval, w.check)
}

// takeWaiting returns what check must examine. If there is nothing, the next submission schedules the next check.
func (w *quorumWatch) takeWaiting() (waiting []quorumOfGroup) {
	isRunning := w.life.isRunning()
	w.mu.Lock()
	defer w.mu.Unlock()
	for key, n := range w.mu.waiting {
		if n > 0 && isRunning {
			waiting = append(waiting, key)
		}
	}
	w.mu.isTimed = len(waiting) > 0
	return waiting
}

func (w *quorumWatch) shortage() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.shortage
}
