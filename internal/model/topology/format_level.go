package topology

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// FormatLevel is the highest format level that this release reads and writes.
//
// State records the cluster's current level. All brokers use the data formats of that level, both on
// disk and in messages to one another. The level rises once every broker has announced that it can
// read the next level, unless an operator holds it. It never falls. This lets brokers of consecutive releases work
// together.
//
// When you add a format, raise FormatLevel (once per release). Write the new format only once the cluster has
// reached the new level, but read it at every level.
// docs/formats.md has each format with its level.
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

// observationLevel is the format level from which the journal, the history of changes, has only one entry for a
// deleted vhost, and none for the vhost's queues and exchanges.
const observationLevel = 6

// TermHistoryLevel is the format level from which a queue group's checkpoint holds the history of terms.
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

// PinLevel is the format level from which the load moves queues, unless they are pinned: see AppendPinQueue.
const PinLevel = 8

// RisingOffsetLevel is the format level from which a named reader's offset may have queue.KnownTurn.OnlyRises.
const RisingOffsetLevel = 8

// QuorumPolicyLevel is the format level from which a policy may set the ack quorum. Earlier releases ignore that key.
const QuorumPolicyLevel = 8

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

// ChosenPauseLevel is the format level from which a consumer may choose a message's pause: see queue.AppendReturnAfter.
const ChosenPauseLevel = 8

// streamKeysLevel is the format level from which a stream may have queue.Settings.Deduplication.
const streamKeysLevel = 8

// FullQueueLevel is the format level from which a result between brokers may have queue.OpResult.Queue.
const FullQueueLevel = 8

// KeepLevel is the format level from which the log says which dead messages are kept: see queue.AppendKeep.
const KeepLevel = 8

// retainedDotsLevel is the format level from which the retained messages of the topics a.b and a/b are two.
const retainedDotsLevel = 8

// delayQueueLevel is the format level from which an exchange may have a delay queue.
const delayQueueLevel = 8

// OwedRetainedLevel is the format level from which an MQTT subscription notes that it owes retained messages.
const OwedRetainedLevel = 8

// UnackedLevel is the format level from which unacked messages forbid a deletion with if-empty.
const UnackedLevel = 8

// OverridesLevel is the format level from which a queue may have overrides, and may be paused.
const OverridesLevel = 8

// OvertakingLevel is the format level from which a broker takes raft's messages as datagrams too.
const OvertakingLevel = 8

// AwaitingFeatures tells operators what a cluster lacks until it reaches FormatLevel.
var AwaitingFeatures = []string{
	"encryption by the cluster secret",
	"pausing a queue, overriding its settings, and ack quorums by policy",
	"repairs of damaged messages, and the recovery of single groups",
	"moves, retries and restores into queues with a length limit",
	"delayed messages for streams and temporary queues",
	"mirrors for older non-durable queues",
	"a consumer's own pause before a retry",
	"deduplication in streams",
}

// IsLevelHeld reports whether an operator holds the format level: see parameters.HeldFormatLevel. A number below the
// current level is outdated, as from a script for an earlier upgrade. Any other value holds the level, because a rise
// can't be undone.
func IsLevelHeld(s *State) bool {
	value := s.parameters.Global(parameters.HeldFormatLevel)
	if value == "" {
		return false
	}
	level, err := strconv.ParseUint(strings.Trim(value, `"`), 10, 64)
	return err != nil || level >= s.formatLevel
}

// LevelAdvice ends an error about a format level that is too low, whether the level is held or waits for a broker.
const LevelAdvice = "finish the upgrade first; mirrormq status says how"

// checkLevel says why the cluster lacks a feature of the given format level, and what to do. It returns "" if the
// cluster has that level.
func checkLevel(s *State, feature string, level uint64) string {
	switch {
	case s.formatLevel >= level:
		return ""
	case IsLevelHeld(s):
		return fmt.Sprintf("%s needs format level %d, and the cluster is held at level %d: run mirrormq upgrade finish first, "+
			"which ends the way back to the former release", feature, level, s.formatLevel)
	}
	return fmt.Sprintf("%s needs format level %d, and the cluster has level %d: upgrade all brokers first", feature, level, s.formatLevel)
}

// NextFormatLevel returns the level that the cluster should have, given the highest one that all its brokers read. A
// hold can't keep the cluster below LowestLevel.
func NextFormatLevel(s *State, readable uint64) uint64 {
	if IsLevelHeld(s) {
		readable = min(readable, LowestLevel)
	}
	return max(readable, s.formatLevel)
}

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
	if s.formatLevel < retainedDotsLevel && o.level >= retainedDotsLevel {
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
