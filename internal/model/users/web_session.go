package users

// A web session is the signed cookie that a user gets by signing in to the web page.

// SessionEpoch returns a number that is part of the signature of a user's web sessions. The number
// rises whenever the sessions must end. It is 0 while the format level is below topology.SessionEpochLevel.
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

// RaiseSessionEpoch ends a user's web sessions that have a lower epoch. It returns false if they have ended already,
// or if the user doesn't exist.
func (s *State) RaiseSessionEpoch(name string, epoch uint64) bool {
	u := s.users[name]
	if u == nil || epoch <= u.sessionEpoch {
		return false
	}
	u.sessionEpoch = epoch
	return true
}

// SessionKey returns the key that signs web sessions, or "" before the first sign-in. It is never
// exported in definitions or backups.
func (s *State) SessionKey() string { return s.sessionKey }

// KeepSessionKey stores the key that signs web sessions. The first key stays, so it returns false for a later one.
func (s *State) KeepSessionKey(key string) bool {
	if s.sessionKey != "" {
		return false
	}
	s.sessionKey = key
	return true
}
