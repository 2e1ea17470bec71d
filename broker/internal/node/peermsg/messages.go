package peermsg

import "time"

// Message is one of the struct types of this file.
type Message interface{ isMessage() }

// Applied announces the sender's progress in the topology's log, and its view of the cluster.
type Applied struct {
	// Index is the index of the last entry that the sender has applied.
	Index uint64
	// Flushed is also an index. If a queue was relocated at or before it, the sender has no publish in
	// flight to the queue's former group.
	Flushed uint64
	// Phase is the sender's startup phase, a peers.Phase. FormatLevel is the highest format level that it can read.
	Phase, FormatLevel uint64
	// Replicas and Groups are the sender's numbers of replicas for each queue, and of queue groups.
	Replicas, Groups int
}

// Status announces the sender's addresses, alarm and load.
type Status struct {
	// Addresses are the URLs at which clients reach the sender.
	Addresses []string
	// Alarm is the reason why the sender blocks publishers, or "".
	Alarm string
	// IsDiskNearlyFull says that the sender has used up much of the space that was left when its disk alarm began.
	// It has no meaning without a disk alarm.
	IsDiskNearlyFull bool
	// Sent is the sender's wall clock, in Unix milliseconds.
	Sent int64
	// Era, Time and Guess come from a clustertime.Reading. Releases up to 0.7.0 ignore them, and send 0.
	Era         uint64
	Time, Guess int64
	// Uses is the sender's usage of limits. It has three numbers for each vhost and user with limits: a hash of the
	// name, the number of connections, and the number of channels.
	Uses []uint64
}

// Wiped tells the receiver that it has lost its data.
type Wiped struct {
	// Incarnation is the receiver's current incarnation.
	Incarnation uint64
	// Replicas and Groups are as in Applied. The receiver needs them only if Members is empty.
	Replicas, Groups int
	// Members is the sender's encoded member list. It is empty below format level 1.
	Members []byte
}

// Replace says that an operator lets a broker that has lost its data take part again, with the given new
// incarnation.
type Replace struct {
	Broker      string
	Incarnation uint64
}

// Incarnation says which incarnation the sender has on record for a third broker.
type Incarnation struct {
	Broker      string
	Incarnation uint64
}

// Question carries a request between the HTTP APIs of two brokers.
type Question struct {
	Call    uint64
	Payload []byte
}

// SiteQuestion carries a request of package standby. A broker answers it even if it serves no clients.
type SiteQuestion Question

// ReplicaQuestion asks for a report on the receiver's replicas: see package recovery. A broker answers it even if it
// serves no clients. It needs format level 8.
type ReplicaQuestion struct{ Call uint64 }

func (ReplicaQuestion) isMessage() {}

// Answer answers the question with the same Call. An empty payload means that the
// broker is busy, or that the answer is too large.
type Answer struct {
	Call    uint64
	Payload []byte
}

// CatchUp announces that the sender is sending data to a mirror that has fallen behind. All such transfers in the
// cluster pause at the same times, except for a trickle, so that the leaders can measure how fast confirms are without
// them. Left is the time until the next pause.
type CatchUp struct{ Left time.Duration }

// SlowDown asks the sender of a CatchUp to lower its rate, because the transfer delays confirms. That broker must not
// raise the rate again for the time Hold.
type SlowDown struct{ Hold time.Duration }

// Vouch is a question to a voter of the topology, which asks for the voter's last landmark: see package freshness.
type Vouch struct {
	// Boot identifies the asking process, and Round numbers its questions.
	Boot, Round uint64
	// The voter fills in these two. Voter is its raft id, and Landmark is its replicate.Node.LastLandmark.
	Voter, Landmark uint64
}

// Vouched carries a Vouch back to the broker that asked.
type Vouched Vouch

func (Applied) isMessage()      {}
func (Status) isMessage()       {}
func (Wiped) isMessage()        {}
func (Replace) isMessage()      {}
func (Incarnation) isMessage()  {}
func (Question) isMessage()     {}
func (SiteQuestion) isMessage() {}
func (Answer) isMessage()       {}
func (CatchUp) isMessage()      {}
func (SlowDown) isMessage()     {}
func (Vouch) isMessage()        {}
func (Vouched) isMessage()      {}
