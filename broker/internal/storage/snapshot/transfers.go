package snapshot

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

const (
	// maxSenders bounds a broker's concurrent outgoing transfers. Transfers of the topology are exempt,
	// because the topology is small and everything else waits for it. Those to standbys count apart, because
	// they may take hours.
	maxSenders = 2
	// transferRetry is the minimum pause between two transfers to a mirror, successful or not.
	transferRetry = time.Second
	// receivedPattern matches the files in the data directory that hold incoming checkpoints.
	receivedPattern = "transfer-*.tmp"
)

var (
	errTransferLost    = errors.New("broker: messages of the transfer were lost, or the other broker is down")
	errTransferAborted = errors.New("broker: the other broker aborted the transfer")
	errNotLeading      = errors.New("broker: this broker no longer leads the group")
	errSuperseded      = errors.New("broker: another transfer of the group has begun")
)

// Transfers manages all checkpoint transfers from and to this broker.
type Transfers struct {
	Config
	cancel  context.CancelFunc
	running sync.WaitGroup
	// replicas are this broker's replicas of groups.
	replicas base.Table[entry.GroupID, *Replica]

	mu struct {
		sync.Mutex
		stopped   bool
		senders   map[uint64]*sender          // keyed by transfer id
		receivers map[entry.GroupID]*receiver // at most one for each group
	}
}

// Config holds the dependencies of Transfers.
type Config struct {
	base.Runtime
	// Data is the directory for incoming checkpoints, on the file system Files.
	Files    files.System
	Data     string
	Peers    Peers
	Throttle *Throttle
	// Standby is nil unless this broker was started as a standby.
	Standby Standby
}

// Standby keeps a consistent state of all groups, while transfers replace them one by one.
type Standby interface {
	// BeginCatchUp precedes any change that a transfer makes. It returns the index up to which interrupted transfers
	// have brought the bodies. Unless it fails, EndCatchUp follows the transfer's last change.
	BeginCatchUp(context.Context, entry.GroupID) (refilled uint64, err error)
	EndCatchUp()
}

// Peers are the other brokers.
type Peers interface {
	// NextRoom returns a channel that is closed when a full lane may have room again, or has broken.
	NextRoom() <-chan struct{}
	// SendTransfer sends the pieces of one message. It returns backbone.ErrFull while
	// the lane is full; Transfers.Writable is called when the lane has room again.
	SendTransfer(to string, pieces ...[]byte) error
	// TransferConsumed tells the lane that bytes were consumed, which restores its flow-control credit.
	TransferConsumed(from string, bytes int)
	// AcceptsRaft reports whether this broker accepts raft messages from the named broker. Transfers
	// follow the same rule.
	AcceptsRaft(from string) bool
	// BrokerOf returns the name of the broker that has the given raft id, or "" if there is none.
	BrokerOf(id uint64) string
}

// Replica is this broker's replica of a group.
type Replica struct {
	loop        *raftgroup.Loop
	checkpoints *raftgroup.Checkpointer

	// The loop owns these two fields. The first lists the raft ids of mirrors that need a checkpoint.
	// The second holds the earliest time for each mirror's next transfer.
	behind []uint64
	retry  map[uint64]time.Time
}

// New creates a Transfers and removes temporary files left by a crash.
func New(config Config) (*Transfers, error) {
	entries, err := config.Files.ReadDir(config.Data)
	for _, e := range entries {
		if left, _ := filepath.Match(receivedPattern, e.Name()); left { // The pattern is valid.
			err = errors.Join(err, config.Files.Remove(filepath.Join(config.Data, e.Name())))
		}
	}
	u := &Transfers{Config: config}
	u.Context, u.cancel = context.WithCancel(config.Context)
	u.mu.senders = make(map[uint64]*sender)
	u.mu.receivers = make(map[entry.GroupID]*receiver)
	return u, err
}

// Add registers a group's local replica for transfers. Call it before the group's loop runs.
func (u *Transfers) Add(l *raftgroup.Loop, k *raftgroup.Checkpointer) *Replica {
	k.OnCommitted(u.Throttle.committed)
	meter := &harmMeter{throttle: u.Throttle}
	l.OnConfirmed(meter.confirmed)
	r := &Replica{loop: l, checkpoints: k, retry: make(map[uint64]time.Time)}
	u.replicas.Put(k.Group(), r)
	return r
}

// Remove cancels the transfers of a group whose loop has ended, and waits for their pending writes.
func (u *Transfers) Remove(g entry.GroupID) {
	u.replicas.Delete(g)
	u.cancelSenders(func(s *sender) bool { return s.group == g }, errNotLeading)
	u.mu.Lock()
	s := u.mu.receivers[g]
	u.mu.Unlock()
	if s != nil {
		s.cancel(errSuperseded)
		<-s.done
	}
}

// Stop cancels all transfers and waits for them. The groups' loops must still be running.
func (u *Transfers) Stop() {
	u.mu.Lock()
	u.mu.stopped = true
	u.mu.Unlock()
	u.cancel()
	u.running.Wait()
}

// Tick starts transfers to the mirrors that need them. It cancels outgoing transfers if the term or
// the leader has changed. Called on the group's loop.
func (u *Transfers) Tick(r *Replica, now time.Time) {
	node, status := r.checkpoints.Node(), r.checkpoints.Node().Status()
	r.behind = node.Transfers().Needed(r.behind[:0])
	for _, id := range r.behind {
		name := u.Peers.BrokerOf(id)
		if name == "" || now.Before(r.retry[id]) || !u.Peers.AcceptsRaft(name) {
			continue
		}
		if s := u.send(r, status.Term, id, name); s != nil {
			node.Transfers().Started(id, s.at)
		}
	}
	leads := status.Role == replicate.Leader
	u.cancelSenders(func(s *sender) bool { return s.replica == r && (!leads || s.term != status.Term) }, errNotLeading)
}

// send starts a transfer to a mirror. It returns nil if too many are running.
func (u *Transfers) send(r *Replica, term, id uint64, name string) *sender {
	topology := r.checkpoints.Group() == entry.Topology
	isDistant := r.checkpoints.Node().Distant().Has(id)
	u.mu.Lock()
	defer u.mu.Unlock()
	others := 0
	for _, s := range u.mu.senders {
		if (s.group == entry.Topology) != topology || s.isDistant != isDistant {
			continue
		}
		others++
		if s.name == name {
			return nil
		}
	}
	if u.mu.stopped || (!topology && others >= maxSenders) {
		return nil
	}
	s := newSender(u, r, term, id, name)
	u.mu.senders[s.id] = s
	u.running.Go(s.run)
	return s
}

func (u *Transfers) cancelSenders(pick func(*sender) bool, why error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.mu.senders) == 0 { // Each tick of a group comes here, and the sorting allocates.
		return
	}
	for _, s := range base.InKeyOrder(u.mu.senders) {
		if pick(s) {
			s.cancel(why)
		}
	}
}

func (u *Transfers) removeSender(s *sender) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.mu.senders, s.id)
}

// LaneBroken ends all transfers from and to a broker, because their messages may have been lost.
func (u *Transfers) LaneBroken(name string) {
	u.cancelSenders(func(s *sender) bool { return s.name == name }, errTransferLost)
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, s := range base.InKeyOrder(u.mu.receivers) {
		if s.from == name {
			s.cancel(errTransferLost)
		}
	}
}

// Writable wakes the senders that wait for room on the lane to a broker.
func (u *Transfers) Writable(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, s := range base.InKeyOrder(u.mu.senders) {
		if s.name == name {
			select {
			case s.writable <- struct{}{}:
			default:
			}
		}
	}
}

// Receive takes a message of the class backbone.Transfer. It only enqueues the message; the transfer's
// goroutine handles it.
func (u *Transfers) Receive(from string, payload []byte) error {
	m, err := parseMessage(payload)
	if err != nil {
		return err
	}
	if !u.enqueue(from, m) {
		u.consumed(from, m)
	}
	return nil
}

// enqueue passes a message to its transfer. It returns true if the transfer will call u.consumed for
// the message.
func (u *Transfers) enqueue(from string, m message) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch m.kind {
	case kindAnswer, kindResult:
		if s := u.mu.senders[m.id]; s != nil && s.name == from {
			select {
			case s.answers <- m:
			default: // The sender expects no answer.
			}
		}
		return false
	case kindOffer:
		return u.receive(from, m)
	default:
		s := u.mu.receivers[m.group]
		if s == nil || s.id != m.id || s.from != from {
			return false
		}
		return s.push(m)
	}
}

// receive starts an incoming transfer and cancels the group's earlier transfer. REQUIRES: mu held.
func (u *Transfers) receive(from string, offer message) bool {
	r := u.replicas.Get(offer.group)
	at, err := parseOffer(offer.rest)
	if r == nil || err != nil || u.mu.stopped || !u.Peers.AcceptsRaft(from) {
		return false
	}
	earlier := u.mu.receivers[offer.group]
	if earlier != nil {
		earlier.cancel(errSuperseded)
	}
	s := newReceiver(u, r, from, offer.id, at)
	s.push(offer)
	u.mu.receivers[offer.group] = s
	u.running.Go(func() { s.run(earlier) })
	return true
}

func (u *Transfers) removeReceiver(s *receiver) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.mu.receivers[s.group] == s {
		delete(u.mu.receivers, s.group)
	}
}

// Receiving reports whether a group has an incoming transfer.
func (u *Transfers) Receiving(g entry.GroupID) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.mu.receivers[g] != nil
}

// consumed gives a message's flow-control credit back to the lane.
func (u *Transfers) consumed(from string, m message) { u.Peers.TransferConsumed(from, m.size) }
