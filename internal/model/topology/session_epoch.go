package topology

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// SessionEpochLevel is the lowest format level at which users have session epochs.
const SessionEpochLevel = 2

// SessionEpoch returns a number that is part of the signature of a user's web sessions. The number
// rises whenever the sessions must end. It is 0 while the format level is below SessionEpochLevel.
// Definitions and backups don't include it.
//
// The epoch of a new or changed user is the index of the log entry that made the change. A user
// that is deleted and recreated therefore never repeats an epoch, and the state need not remember
// deleted users.
func (s *State) SessionEpoch(name string) uint64 {
	if u := s.users[name]; u != nil {
		return u.sessionEpoch
	}
	return 0
}

type raiseSessionEpoch struct {
	user  string
	epoch uint64
}

func (o raiseSessionEpoch) apply(s *State, _ *Effects) OpResult {
	u := s.users[o.user]
	if u == nil || o.epoch <= u.sessionEpoch { // The sessions have ended already.
		return OpResult{Code: Exists, Name: o.user}
	}
	u.sessionEpoch = o.epoch
	return OpResult{}
}

// AppendRaiseSessionEpoch appends an op that ends the user's sessions that have a lower epoch.
//
// REQUIRES: the given epoch is at most the
// user's current epoch plus one, so that an epoch never exceeds the log entry's index.
func AppendRaiseSessionEpoch(dst []byte, user string, epoch uint64) []byte {
	return binary.AppendUvarint(varint.AppendBytes(append(dst, byte(opRaiseSessionEpoch)), user), epoch)
}
