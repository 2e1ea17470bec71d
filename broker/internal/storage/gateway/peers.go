package gateway

import (
	"errors"
	"time"
)

// ErrOneReplica is returned for a leadership transfer in a group with only one replica.
var ErrOneReplica = errors.New("only one broker has the group: no other broker can lead it")

// Peers is a Server's view of the other brokers. The methods are called on the group's loop.
type Peers interface {
	// NeverReached returns the brokers that this broker has not reached since it started.
	NeverReached() []string
	// Switching returns the brokers that may be unreachable for a moment, because their routes switch to encryption.
	Switching() []string
	// Heard returns when a broker was last heard from.
	Heard(broker string) time.Time
	// Transfer makes another broker the leader of the group.
	Transfer(to string) error
	// TellCommits sends the commit index to a broker's replica of the group.
	TellCommits(to string)
	// ShareSyncs lets a broker's replica commit entries before this leader does: see replicate.Outbox.ShareSyncs.
	ShareSyncs(with string)
	// HasMember reports whether a raft id belongs to a member of the group. It returns true for every id until the
	// last change of members is durable. The reason is that a removed broker shuts its replica down when it gets the
	// answer false, and the group may need its vote until then.
	HasMember(id uint64) bool
	// Needed returns the raft ids of the members that must keep running so that the group stays available.
	Needed() []uint64
}

// noPeers is the Peers of a group that only this broker has.
type noPeers struct{}

func (noPeers) NeverReached() []string { return nil }
func (noPeers) Switching() []string    { return nil }
func (noPeers) Heard(string) time.Time { return time.Time{} }
func (noPeers) Transfer(string) error  { return ErrOneReplica }
func (noPeers) ShareSyncs(string)      {}
func (noPeers) TellCommits(string)     {}
func (noPeers) HasMember(uint64) bool  { return false }
func (noPeers) Needed() []uint64       { return nil }
