package mqttsessions

import (
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

// LostTime is how long a broker may be unreachable before its clients count as disconnected.
const LostTime = 10 * time.Second

// All other times of this file are the cluster's, in milliseconds. A connection that still lasts counts as ending now.

// EndOf returns when a session ends.
func EndOf(s *mqttstate.Session, now int64) int64 {
	if s.Expiry == math.MaxUint32 {
		return math.MaxInt64
	}
	return leftAt(s, now) + 1000*int64(s.Expiry)
}

// WillTimeOf returns when a session's will is due. That is never after the session's end.
func WillTimeOf(s *mqttstate.Session, now int64) int64 {
	return leftAt(s, now) + 1000*int64(min(s.WillDelay, s.Expiry))
}

// leftAt returns when a session's last connection ended.
func leftAt(s *mqttstate.Session, now int64) int64 {
	if s.Left == 0 {
		return now
	}
	return min(s.Left, now) // Another broker's time may be a little ahead.
}
