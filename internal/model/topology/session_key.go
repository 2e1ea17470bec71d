package topology

import "github.com/mirrormq/mirrormq/internal/wire/varint"

// A user who signs in to the web page gets a signed cookie: a web session. Every broker must accept that cookie, so
// the topology stores one signing key for the whole cluster. The key is generated at the first sign-in.

type keepSessionKey struct{ key string }

func (o keepSessionKey) apply(s *State, _ *Effects) OpResult {
	if !s.users.KeepSessionKey(o.key) {
		return OpResult{Code: Exists}
	}
	return OpResult{}
}

// AppendKeepSessionKey appends an op that stores the key that signs web sessions. If a key is already stored, the
// op does nothing: several brokers may generate a key concurrently, and the first key wins.
func AppendKeepSessionKey(dst []byte, key string) []byte {
	return varint.AppendBytes(append(dst, byte(opKeepSessionKey)), key)
}
