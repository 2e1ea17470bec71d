package simulation

import (
	"encoding/binary"
	"path/filepath"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/bus"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// step is a step of a protocol. The product has no hooks for them: a run recognises them in the brokers' messages,
// logs and files, and in the clients' requests.
type step string

const (
	leaderMissed        step = "a mirror misses its leader"
	votesAsked          step = "a candidate asks for votes"
	voteAnswered        step = "a mirror answers a candidate"
	leaderElected       step = "a leader announces its election"
	handoverAnnounced   step = "a leader announces a handover"
	unackedReported     step = "a gateway reports its unacked messages"
	sessionResumed      step = "a gateway resumes its session"
	moveAsked           step = "an operator asks for a move"
	messageCopied       step = "a moving queue's message is copied"
	queueFrozen         step = "a moving queue is frozen"
	queueHandedOver     step = "a moving queue is handed over"
	queueArrived        step = "a moving queue thaws in its new group"
	moveCancelled       step = "a moving queue thaws in its old group"
	queueVacated        step = "a group drops what a move has left"
	moveFinished        step = "a move finishes"
	entriesRefused      step = "a mirror refuses entries that leave a gap"
	checkpointOffered   step = "a leader begins to send a checkpoint"
	checkpointSent      step = "a checkpoint is on its way"
	checkpointInstalled step = "a mirror installs a checkpoint"
	checkpointWritten   step = "a checkpoint gets its name"
	segmentDropped      step = "the log drops a segment"
	messageDied         step = "a message dies"
	letterEnqueued      step = "a dead letter enters its target"
	commitSent          step = "a client commits a transaction"
	queueCreated        step = "a group creates a queue"
	queueDeleted        step = "a group deletes a queue"
	producerClaimed     step = "a stream's producer claims its name"
	offsetStored        step = "a stream stores an offset"
	joinAccepted        step = "the cluster accepts a broker"
	membersChanging     step = "a group changes its members"
	copyBegun           step = "a broker gets a replica of a group"
)

func (s step) seen() stage.Event { return stage.Event("step: " + s) }
func (s step) hit() stage.Event  { return stage.Event("a fault hits as " + s) }

var (
	loggedSteps = map[string]step{
		"a queue has moved":                           moveFinished,
		"sending a checkpoint to a mirror":            checkpointOffered,
		"caught up to a checkpoint":                   checkpointInstalled,
		"a broker joins the cluster":                  joinAccepted,
		"changing the members of a group":             membersChanging,
		"this broker gets a replica of a queue group": copyBegun,
	}
	electorSteps = map[elect.MessageKind]step{
		elect.LeaderMissing: leaderMissed, elect.Elected: leaderElected, elect.Transferring: handoverAnnounced,
	}
	raftSteps = map[raftpb.MessageType]step{raftpb.MsgVote: votesAsked, raftpb.MsgVoteResp: voteAnswered}
	// A leader takes these steps when it sends the op to its mirrors, so the op is not committed yet.
	opSteps = map[queue.Kind]step{
		queue.Copy: messageCopied, queue.Freeze: queueFrozen, queue.HandOver: queueHandedOver, queue.Arrived: queueArrived,
		queue.Unseal: moveCancelled, queue.Vacate: queueVacated,
		queue.Die: messageDied, queue.Create: queueCreated, queue.Delete: queueDeleted, queue.DeleteOwn: queueDeleted,
		queue.ClaimProducer: producerClaimed, queue.StoreOffset: offsetStored, queue.StoreInTurn: offsetStored,
	}
)

// overhear reports the steps in a message between brokers. Their recipient judges malformed messages.
func (r *run) overhear(m bus.Message) {
	if r.lookout.isIdle() {
		return
	}
	took := func(s step) { r.took(s, m.From, m.To) }
	switch m.Class {
	case backbone.Beats:
		_ = elect.ParseMessages(m.Payload, func(m elect.Message) { took(electorSteps[m.Kind]) })
	case backbone.Replication:
		overhearRaft(m.Payload, took)
	case backbone.Gateway:
		if message, err := groupmsg.Parse(m.Payload[1:]); err == nil {
			switch message.Body.(type) {
			case groupmsg.Unacked:
				took(unackedReported)
			case groupmsg.Resumed:
				took(sessionResumed)
			}
		}
	case backbone.Transfer:
		took(checkpointSent)
	}
}

func overhearRaft(payload []byte, took func(step)) {
	const firstRecipient = 3 // behind the type, the flags and the number of recipients
	group, n := binary.Uvarint(payload)
	m, err := replicate.ParseMessage(payload[n:], binary.LittleEndian.Uint64(payload[n+firstRecipient:]))
	if err != nil {
		return
	}
	took(raftSteps[m.GetType()])
	if m.GetType() == raftpb.MsgAppResp && m.GetReject() {
		took(entriesRefused)
	}
	for _, e := range m.GetEntries() {
		if entry.GroupID(group) != entry.Topology && e.GetType() == raftpb.EntryNormal {
			overhearOps(e.GetData(), took)
		}
	}
}

func overhearOps(payload []byte, took func(step)) {
	var batch queue.Batch
	if batch.Open(payload) != nil {
		return
	}
	for batch.NextSubmission() {
		for op := new(queue.Op); batch.NextOp(op); {
			if op.Kind != queue.Die && op.Death.Sequence != 0 {
				took(letterEnqueued)
			} else {
				took(opSteps[op.Kind])
			}
		}
	}
}

// watchedFiles reports the steps that a broker takes in its data directory.
type watchedFiles struct {
	files.System
	h *host
}

func (w watchedFiles) Rename(from, to string) error {
	defer w.report(from, to)
	return w.System.Rename(from, to)
}

func (w watchedFiles) report(from, to string) {
	switch {
	case strings.HasSuffix(to, ".checkpoint"):
		w.h.r.took(checkpointWritten, w.h.Name, "")
	case strings.HasPrefix(filepath.Base(to), "spare-") && !strings.HasPrefix(filepath.Base(from), "spare-"):
		w.h.r.took(segmentDropped, w.h.Name, "")
	}
}
