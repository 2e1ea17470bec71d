package queueargs

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/replicate"
)

// AckQuorumKey is the name of both a queue argument and a publish header. Each says how many replicas
// have to be on disk before a publish is confirmed.
const AckQuorumKey = "x-ack-quorum"

// AckQuorums translates ack quorums into replicate.Quorum values, for a cluster in which each
// group has the same number of replicas. docs/operating/clusters.md describes the guarantees to users.
type AckQuorums struct {
	replicas     int
	highest      int              // the highest number that a client may give
	defaultValue replicate.Quorum // applies to queues without an x-ack-quorum
	defaultName  string           // defaultValue as it was configured
}

// NewAckQuorums takes the number of replicas and the configured default, where "" means the majority.
func NewAckQuorums(replicas int, defaultValue string) AckQuorums {
	k := AckQuorums{replicas: replicas, highest: replicas, defaultName: cmp.Or(defaultValue, "majority")}
	k.defaultValue = k.parse(defaultValue) // "" gives the zero value, which is replicate.QuorumMajority.
	return k
}

// Default returns the quorum of queues that have no x-ack-quorum.
func (k AckQuorums) Default() replicate.Quorum { return k.defaultValue }

func (k AckQuorums) majority() int { return k.replicas/2 + 1 }

// Disks returns how many replicas have to be on disk for a quorum.
func (k AckQuorums) Disks(q replicate.Quorum) int {
	switch q {
	case replicate.QuorumMajority:
		return k.majority()
	case replicate.QuorumAll:
		return k.replicas
	}
	return int(q)
}

// beforeCommit reports whether the quorum q lets a publish be confirmed before it is committed.
func (k AckQuorums) beforeCommit(q replicate.Quorum) bool { return k.Disks(q) < k.majority() }

// ofReplicas returns the quorum that requires n replicas. Even if n equals the majority, it returns n
// instead of QuorumMajority. The reason is that the size of a majority differs between groups while
// the number of replicas is being changed.
func (k AckQuorums) ofReplicas(n int) replicate.Quorum {
	if k.replicas == 1 {
		return replicate.QuorumMajority
	}
	return replicate.Quorum(n)
}

// Accepting returns rules under which a client may give numbers up to n, even above the replicas. Those count as all.
func (k AckQuorums) Accepting(n int) AckQuorums {
	k.highest = max(n, k.replicas)
	return k
}

// Highest returns the highest number that a client may give.
func (k AckQuorums) Highest() int { return k.highest }

// parse returns the quorum that s means, or the default for "". REQUIRES: s was returned by
// fieldvalue.AckQuorum, which validates it.
func (k AckQuorums) parse(s string) replicate.Quorum {
	switch s {
	case "":
		return k.defaultValue
	case "leader":
		return k.ofReplicas(1)
	case "majority":
		return replicate.QuorumMajority
	case "all":
		return replicate.QuorumAll
	}
	n, err := strconv.Atoi(s)
	if err != nil || n > k.replicas {
		// The queue was declared when the groups had more replicas. QuorumAll is the strongest quorum
		// that is still possible.
		return replicate.QuorumAll
	}
	return k.ofReplicas(n)
}

// OfQueue returns the quorum at which publishes to q are confirmed.
func (k AckQuorums) OfQueue(q *topology.Queue) replicate.Quorum {
	if q.Group >= entry.Volatile {
		return replicate.QuorumMajority // A queue in memory has one replica, which is the majority.
	}
	quorum := k.parse(q.SelectedAckQuorum())
	if k.beforeCommit(quorum) && refuses(q) {
		// Whether the queue rejects a publish is known only when the publish's entry is applied, so
		// the confirm must wait for the commit.
		return replicate.QuorumMajority
	}
	return quorum
}

func refuses(q *topology.Queue) bool {
	s := Settings(q)
	return s.Refuses()
}

// Describe returns the quorum that is in force for a queue on disk, as a user writes it. The note says why that is not
// the selected quorum, or which publishes wait for more. It is "" if there is nothing to say.
func (k AckQuorums) Describe(q *topology.Queue) (inForce, note string) {
	selected := cmp.Or(q.SelectedAckQuorum(), k.defaultName)
	const proof = "a publish through an exchange also waits for an answer from a majority of the brokers, but not for their disks"
	switch n, _ := strconv.Atoi(selected); {
	case n > k.replicas:
		return "all", selected + " is selected, but the queue has fewer replicas"
	case !k.beforeCommit(k.parse(selected)):
		return selected, ""
	case refuses(q):
		return "majority", selected + " is selected, but a limit with reject-publish needs the majority"
	case q.IsStream():
		return selected, "a named producer of the stream protocol waits for the majority; " + proof
	}
	return selected, proof
}

// Shortage names the brokers without which a quorum can't be reached, or returns "". The list holds the group's replicas
// that store nothing now.
func (k AckQuorums) Shortage(q replicate.Quorum, absent []string) string {
	if len(absent) == 0 || k.replicas-len(absent) >= k.Disks(q) {
		return ""
	}
	name := strconv.Itoa(int(q))
	switch q {
	case replicate.QuorumMajority:
		name = "majority"
	case replicate.QuorumAll:
		name = "all"
	}
	state := ", which is down or sick"
	if len(absent) > 1 {
		state = ", which are down or sick"
	}
	return "the ack quorum " + name + " waits for " + strings.Join(absent, " and ") + state
}

// OfNamedProducer returns the quorum for a stream's named producer. The confirm must wait for the commit. The stream
// refuses a producer that was replaced. And it knows only the producer's highest id: if a failover lost a confirmed
// message, the stream would drop its retry as a duplicate once it has a later one.
func (k AckQuorums) OfNamedProducer(q *topology.Queue) replicate.Quorum {
	return k.Stronger(k.OfQueue(q), replicate.QuorumMajority)
}

// Stronger returns the quorum that needs more replicas on disk.
//
// In a tie it returns a, unless that is QuorumLeader. With one replica, all quorums need one disk. But in a group that
// has yet to shrink to one replica, the leader is less than the majority.
func (k AckQuorums) Stronger(a, b replicate.Quorum) replicate.Quorum {
	if a == replicate.QuorumLeader || k.Disks(b) > k.Disks(a) {
		return b
	}
	return a
}

// ForPublish returns the quorum at which a publish is confirmed. That is the queue's quorum or the
// quorum in the publish's x-ack-quorum header, whichever is stronger.
//
// If the header's quorum is stronger than the queue's but still below the majority, it is raised to the
// majority. The reason is that elections know nothing of headers. They use only the queues' quorums
// when they search for confirmed entries (metadata.SmallestQuorum).
func (k AckQuorums) ForPublish(queue, header replicate.Quorum) replicate.Quorum {
	q := k.Stronger(queue, header)
	if q != queue && k.beforeCommit(q) {
		return replicate.QuorumMajority
	}
	return q
}

// parseHeader returns the quorum that the header x-ack-quorum asks for, or an error with the
// code 406. It allocates only for an error.
func (k AckQuorums) parseHeader(field amqp.RawField) (replicate.Quorum, error) {
	n, ok := field.Integer()
	if text, is := field.Text(); is {
		switch string(text) {
		case "leader":
			return replicate.QuorumLeader, nil
		case "majority":
			return replicate.QuorumMajority, nil
		case "all":
			return replicate.QuorumAll, nil
		}
		parsed, err := strconv.Atoi(string(text))
		n, ok = int64(parsed), err == nil
	}
	switch {
	case !ok || n < 1:
		return 0, amqp.PreconditionFailed("invalid %s header: it must be leader, majority, all or a number of replicas from 1 to %d", AckQuorumKey, k.highest)
	case n > int64(k.highest):
		return 0, amqp.PreconditionFailed("%s header %d is above the cluster's limit of %d replicas", AckQuorumKey, n, k.highest)
	case n > int64(k.replicas):
		return replicate.QuorumAll, nil
	case n == 1:
		// With a single replica, ofReplicas(1) would return QuorumMajority. Callers rely on QuorumLeader to
		// mean that the header does not raise the quorum.
		return replicate.QuorumLeader, nil
	}
	return k.ofReplicas(int(n)), nil
}
