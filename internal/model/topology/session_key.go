package topology

import "github.com/mirrormq/mirrormq/internal/wire/varint"

// SessionKey returns the key that signs web sessions, or "" before the first sign-in. It is never
// exported in definitions or backups.
func (s *State) SessionKey() string { return s.sessionKey }

type keepSessionKey struct{ key string }

func (o keepSessionKey) apply(s *State, _ *Effects) OpResult {
	if s.sessionKey != "" {
		return OpResult{Code: Exists}
	}
	s.sessionKey = o.key
	return OpResult{}
}

// AppendKeepSessionKey appends an op that stores the key. If a key is already stored, the op does
// nothing: several brokers may generate a key concurrently, and the first key wins.
func AppendKeepSessionKey(dst []byte, key string) []byte {
	return varint.AppendBytes(append(dst, byte(opKeepSessionKey)), key)
}
