package topology

import (
	"encoding/binary"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/varint"
)

// FormatLevel is the highest format level that this release reads and writes.
//
// All brokers of a cluster write the formats of the level in State, both to disk and to one
// another. The level rises once every broker has announced that it reads the next one, and never
// falls. This lets brokers of consecutive releases work together.
//
// When you add a format, raise FormatLevel (once per release). Write the format only from that
// level on, but read it at every level.
//
//	0   release 0.1.0
//	1   release 0.2.0:
//	    gateway.MsgDelete, queue.DeleteEmpty, queue.UserProducerSequence; detours between
//	    brokers (backbone.kindDetour, and a byte more in hellos); the level itself, and the
//	    members: see Members; AppendForgetTransient, and cluster.Phase; log.Log.Forget;
//	    queue.Restored, gateway.MsgCopy and MsgCopied; AppendRelocateQueue, queue.Adopt to
//	    Configure, AppendPutPolicy and lookaheads in permissions, AppendPutLimit,
//	    AppendPutParameter, AppendPutTopicPermission, gateway.MsgAdopt to MsgAnswer,
//	    other hashes of passwords, AppendNoteDefinitions, AppendKeepSessionKey; beats of
//	    quiescent groups, along with hellos (backbone.kindBeat)
//	2   release 0.3.0:
//	    the op code of AppendRaiseFormatLevel that release 0.2.0 refuses
//	    queue.Die to Depart, and the record of dead letters in queue.Adopt
//	    BCC keys in the content of a message (entry.WithBCC)
//	    AppendRaiseSessionEpoch, and the session epoch that AppendPutUser sets
//	    policies with target-group-size or a negative delivery-limit (Policy.FormatLevel)
//	    Member.Announced: each broker writes its own address into the members
const FormatLevel = 2

// FormatLevel returns the level whose formats the cluster writes.
func (s *State) FormatLevel() uint64 { return s.formatLevel }

type raiseFormatLevel struct{ level uint64 }

// parseFormatLevel refuses the level of a newer release, whose entries this release might misapply.
func parseFormatLevel(r *varint.Reader) op {
	level := r.Uvarint()
	if level > FormatLevel {
		r.Fail(fmt.Sprintf("the data have format level %d, and this release reads up to level %d: start a newer release", level, FormatLevel))
	}
	return raiseFormatLevel{level}
}

func (o raiseFormatLevel) apply(s *State, _ *Effects) OpResult {
	if o.level <= s.formatLevel {
		return OpResult{Code: Exists}
	}
	s.formatLevel = o.level
	return OpResult{}
}

// AppendRaiseFormatLevel raises the format level, unless it is already that high. Older releases
// refuse the op, so every broker must have announced the level. Release 0.2.0 accepts any level in
// opRaiseFormatLevel, so levels from 2 on use another op code.
func AppendRaiseFormatLevel(dst []byte, level uint64) []byte {
	code := opRaiseFormatLevel
	if level >= 2 {
		code = opRequireFormatLevel
	}
	return binary.AppendUvarint(append(dst, byte(code)), level)
}
