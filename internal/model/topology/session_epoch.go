package topology

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A user who signs in to the web page gets a signed cookie: a web session. The signature covers a number of that
// user, the session epoch. Raising the epoch, as signing out does, therefore invalidates all of the user's cookies.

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

// AppendRaiseSessionEpoch appends an op that ends the user's web sessions that have a lower epoch.
//
// Changing a user, for example the password, must end the sessions too. That op sets the epoch to the index of its
// log entry. If the epoch already had that value, the cookies would stay valid. So the epoch must not run ahead of the
// log's index, and callers raise it only by one.
// REQUIRES: the given epoch is at most the user's current epoch plus one.
func AppendRaiseSessionEpoch(dst []byte, user string, epoch uint64) []byte {
	return binary.AppendUvarint(varint.AppendBytes(append(dst, byte(opRaiseSessionEpoch)), user), epoch)
}
