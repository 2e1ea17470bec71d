package topology

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// SessionEpochLevel is the lowest format level at which users have session epochs.
const SessionEpochLevel = 2

type raiseSessionEpoch struct {
	user  string
	epoch uint64
}

func (o raiseSessionEpoch) apply(s *State, _ *Effects) OpResult {
	if !s.users.RaiseSessionEpoch(o.user, o.epoch) {
		return OpResult{Code: Exists, Name: o.user}
	}
	return OpResult{}
}

// AppendRaiseSessionEpoch appends an op that ends the user's sessions that have a lower epoch.
//
// REQUIRES: the given epoch is at most the
// user's current epoch plus one, so that an epoch never exceeds the log entry's index.
func AppendRaiseSessionEpoch(dst []byte, user string, epoch uint64) []byte {
	return binary.AppendUvarint(varint.AppendBytes(append(dst, byte(opRaiseSessionEpoch)), user), epoch)
}
