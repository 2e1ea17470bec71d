package topology

import (
	"encoding/binary"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// FormatLevel is the highest format level that this release reads and writes.
//
// State records the cluster's current level. All brokers use the data formats of that level, both on
// disk and in messages to one another. The level rises once every broker has announced that it can
// read the next level. It never falls. This lets brokers of consecutive releases work together.
//
// When you add a format, raise FormatLevel (once per release). Write the new format only once the cluster has
// reached the new level, but read it at every level.
//
// The list below only records the level at which each format came. The code in this file depends on none of its
// items. Each format is described where it is implemented.
//
//	0   release 0.1.0
//	1   release 0.2.0:
//	    gateway.MsgDelete, queue.DeleteEmpty, queue.UserProducerSequence
//	    detours between brokers (backbone.kindDetour, and one more byte in hellos)
//	    the format level itself, and the cluster's members (memberlist.Members)
//	    AppendForgetTransient, peers.Phase, log.Log.Forget
//	    queue.Restored, gateway.MsgCopy and MsgCopied
//	    AppendRelocateQueue, and the ops from queue.Adopt through queue.Configure
//	    AppendPutPolicy, and lookaheads in permissions
//	    AppendPutLimit, AppendPutParameter, AppendPutTopicPermission
//	    the messages from gateway.MsgExpiries through peermsg.Answer
//	    password hashes other than SHA-256, AppendNoteDefinitions, AppendKeepSessionKey
//	    heartbeats of quiescent groups, sent along with hellos (backbone.kindBeat)
//	2   commit 031437b6, on the way to release 0.3.0:
//	    a second op code for AppendRaiseFormatLevel, which release 0.2.0 refuses
//	    the ops from queue.Die through queue.Depart, and the record of dead letters in queue.Adopt
//	    BCC keys in the content of a message (entry.WithBCC)
//	    AppendRaiseSessionEpoch, and the session epoch that AppendPutUser sets
//	    policies with target-group-size or a negative delivery-limit
//	    Member.Announced: each broker writes its own address into the member list
//	3   release 0.3.0:
//	    the owners of parameters (parameter_owner.go) and the assignments of links (link.go)
//	    moves of messages (record.go), and Queue.Arrival
//	    migrations (migration.go)
//	    the ops queue.Delayed and queue.Due
//	    queue.Settings.QuorumPriorities, and gateway.NewTimeOut
//	    the ops queue.Carried and queue.DelayedArrived, and gateway.MsgTime
//	    the ops queue.Return and queue.Retried, queue.Settings.Retry, and queue.Delivery.Acquired
//	    exchanges of UpstreamExchangeKind, and gateway.MsgDemand
//	    the exchange types in exchange_kind.go, history queues (history.go), and gateway.MsgBrowse
//	    deduplication: its queue settings and policies, queue.Deduplicated and queue.Remember
//	4   release 0.4.0:
//	    gateway.BacklogPart in MsgCopy
//	    the op queue.Sweep
//	    Policy.Revised (package policies)
//	    the ops queue.EndDelays and queue.Dated
//	    a migration's note "links", and the field links in its record
//	    the reason queue.Released, and queue.Consumer.OfLink
//	    read leases, and the wait of a new leader for them (raftgroup.ReadLease)
//	    owners whose rights are not in the topology (package users)
//	    MQTT sessions and retained messages (mqtt.go)
//	    streams: their ops, settings and files, gateway.MsgStream, gateway.MsgTurn, and chunks in gateway.MsgFetch
//	    AMQP 1.0: sections in the content of a message (entry.WithSections), and gateway.MsgReclaim
//	    streams (stream.go)
//	5   release 0.5.0:
//	    queue limits that ignore the broker's own queues (own_queues.go)
//	    AppendDeleteSharedQueue, and queues of their own for MQTT client ids with CR or LF
//	    ops that depend on the holder of an MQTT session (holder.go)
//	    the ops from queue.ClaimProducer through queue.WallClock, and their section in a checkpoint
//	    the flags Follow and Complete of gateway.CopyRequest
//	    epochs of relocations: AppendRelocationStep, and the ops in queue/handover.go
//	    the origin in the content of a relocated message (entry.WithOrigin)
//	    fences in submissions, and the repair epoch (fence.go)
//	    the authors of submissions, and the journal (journal.go)
//	    the op queue.DeleteOwn
//	    filter values in chunks
//	    the op queue.Annotate, its section in a checkpoint, and queue.Delivery.Annotations
//	    Member.Zone (package memberlist)
//	    the positions of shovels in streams, in parameters of RecordComponent
//	    static shovels, in parameters of RecordComponent without a vhost
//	    traces: their parameters and hidden streams (trace.go)
//	    the op queue.Checked, and its checksums in the windows of producers
//	    the call gateway.MsgReadIndex
//	    peermsg.CatchUp and peermsg.SlowDown
//	    the op queue.KeptLetter
//	    limits on MQTT's state in a submission (mqtt_limits.go)
//	    tickets of the writers of retained messages (retained_tickets.go)
//	    the form of the routing keys of MQTT's topics (topic_keys.go)
//	    the user in an MQTT will
//	    offers to be quiet in the backbone's hellos, and its alerts
//	    the login in an MQTT session, and AppendDeleteRetained
//	    gaps in streams: probes in gateway.MsgFetch, and lost chunks
//	6   release 0.6.0:
//	    shadows that overrule the small files of a data directory
//	    the op queue.SettleRelocated
//	    stored auto-delete and non-durable queues, queue.Settings.AutoDelete, and the op queue.NoteConsumer
//	    the history of terms in a checkpoint
//	    admissions, peermsg.Vouch and peermsg.Vouched, and the op queue.ForEachQueue
//	    thin entries, in the log and in a transfer
//	    the call gateway.MsgChanges
//	    traces by any id, one entry of the journal for a deleted vhost, and why an MQTT client has left
//	    standbys and takeovers in Members, peermsg.SiteQuestion, and entry.Content.IsInherited
//	7   release 0.7.0:
//	    the op queue.SettleIfStored, and gateway.Settlement.Dependent
//	    AppendNextRepairEpoch
//	    the deletion of a locked guest that is the last administrator
//	    the report on a broker's health in hellos (health.ReportLevel), and the reason elect.Sick
//	    a standby's cut that needs later entries (entry.Cut.Needs)
//	    the refusal of brokers that prove no secret on external NATS, and the file of those that have proved it
//	    moves that copy a queue first: the ops opSetMove, queue.Copy, queue.Freeze and queue.HandOver, and checkpoints 13 and 14
//	8   release 0.8.0:
//	    the op queue.Limited, and in a checkpoint the raised limits of a queue, and the delayed messages that raise them
//	    the reason queue.SetAside
//	    the op queue.Keep, and its flag in a checkpoint
//	    queue.ReleaseIfRoom in the op queue.EndDelays, and queue.KnownTurn.OnlyRises
//	    no plain text between brokers that have a secret (backbone.PlainEnded)
//	    queue.Settings.Revised, the op queue.BodySizes, and the jumps of streams
//	    the keys of retained messages whose topics have dots (MQTT.RetainedForm)
//	    the recovery of single groups in Members, and peermsg.ReplicaQuestion
//	    the delay queues of exchanges (delay_queue.go)
//	    the note in an MQTT subscription that it owes retained messages
//	    on external NATS, subjects of the cluster's own, and the header Mirrormq-Cluster
//	    the op queue.Discard, and the request for a damaged entry (gateway.NewFetchEntry)
//	    moves out of a broker's memory, AppendDeleteLostQueue, and Unmirrored in AppendDeclareQueue
const FormatLevel = 8

// LowestLevel is the lowest format level that this release writes. It is the highest level of the previous release.
//
// A broker raises its cluster to this level before it serves clients, so code that serves clients may use the
// formats up to this level without a check. Only the code that applies entries still checks for those levels,
// because it may replay an entry that was written at a lower level, and that entry must keep its meaning.
const LowestLevel = 7

// HoldEpochLevel is the format level from which every step of a queue's relocation names its epoch. The epoch is the
// index of the log entry that began the relocation by holding the queue's publishes: see Home.
const HoldEpochLevel = 5

// ObservationLevel is the format level from which the journal, the history of changes, has only one entry for a
// deleted vhost, and none for the vhost's queues and exchanges.
const ObservationLevel = 6

// TermHistoryLevel is the format level from which a queue group's checkpoint holds the history of terms. A broker may
// write a checkpoint before it has raised its cluster to LowestLevel, and must not drop the history then.
const TermHistoryLevel = 6

// ProvedSecretLevel is the format level from which every member sends a proof of its secret on external NATS.
const ProvedSecretLevel = 7

// NoGuestLevel is the format level from which AppendDeleteUser deletes a locked guest even if it is the last
// administrator. See users.LockedGuest.
const NoGuestLevel = 7

// MendLevel is the format level from which a broker fetches a damaged entry from another, or sets its messages aside.
const MendLevel = 8

// MoveLevel is the format level from which a queue's contents are copied before the queue changes its group: see Move.
const MoveLevel = 7

// StoreLevel is the format level from which a queue may move from a broker's memory to a replicated group.
const StoreLevel = 8

// RisingOffsetLevel is the format level from which a named reader's offset may have queue.KnownTurn.OnlyRises.
const RisingOffsetLevel = 8

// LimitRuleLevel is the format level from which an enqueue may have a queue.LimitRule.
const LimitRuleLevel = 8

// EncryptionLevel is the format level from which every member encrypts with the cluster secret.
const EncryptionLevel = 8

// RevisedLevel is the format level from which a queue may have queue.Settings.Revised, and a stream may have jumps.
const RevisedLevel = 8

// RecoveryLevel is the format level from which a queue group may be recovered by itself: see memberlist.Recovery.
const RecoveryLevel = 8

// SetAsideLevel is the format level from which a message may return with the reason queue.SetAside.
const SetAsideLevel = 8

// KeepLevel is the format level from which the log says which dead messages are kept: see queue.AppendKeep.
const KeepLevel = 8

// RetainedDotsLevel is the format level from which the retained messages of the topics a.b and a/b are two.
const RetainedDotsLevel = 8

// DelayQueueLevel is the format level from which an exchange may have a delay queue.
const DelayQueueLevel = 8

// OwedRetainedLevel is the format level from which an MQTT subscription notes that it owes retained messages.
const OwedRetainedLevel = 8

// UnackedLevel is the format level from which unacked messages forbid a deletion with if-empty.
const UnackedLevel = 8

// FormatLevel returns the cluster's current level, which selects the data formats that brokers write.
func (s *State) FormatLevel() uint64 { return s.formatLevel }

// IsBelowLowestLevel reports whether an older release may still have to read the cluster's data. A job that starts
// before its broker is ready must write nothing while this is true.
func (s *State) IsBelowLowestLevel() bool { return s.formatLevel < LowestLevel }

type raiseFormatLevel struct{ level uint64 }

// parseFormatLevel refuses a level above FormatLevel. Such a level comes from a newer release, whose
// entries this release might apply incorrectly.
func parseFormatLevel(r *varint.Reader) op {
	level := r.Uvarint()
	if level > FormatLevel {
		r.Fail(fmt.Sprintf("the data have format level %d, and this release reads up to level %d: start a newer release", level, FormatLevel))
	}
	return raiseFormatLevel{level}
}

func (o raiseFormatLevel) apply(s *State, fx *Effects) OpResult {
	if o.level <= s.formatLevel {
		return OpResult{Code: Exists}
	}
	if s.formatLevel < RetainedDotsLevel && o.level >= RetainedDotsLevel {
		s.mqtt.keepRetainedDots()
	}
	s.formatLevel = o.level
	// The brokers watch this counter through LinksVersion. When it rises, they work out again which links must run.
	s.linkDefinitions++
	fx.QueuesConfigured = append(fx.QueuesConfigured, s.registry.All()...) // Some settings depend on the level.
	return OpResult{}
}

// AppendRaiseFormatLevel raises the format level, unless it is already that high. A release that
// doesn't know the level refuses the op, so every broker must first have announced that it can read
// the level. Version 0.2.0 would accept any level in opRaiseFormatLevel, so levels 2 and higher use
// another op code, which that version refuses.
func AppendRaiseFormatLevel(dst []byte, level uint64) []byte {
	code := opRaiseFormatLevel
	if level >= 2 {
		code = opRequireFormatLevel
	}
	return binary.AppendUvarint(append(dst, byte(code)), level)
}
