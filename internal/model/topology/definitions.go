package topology

import "github.com/mirrormq/mirrormq/internal/wire/varint"

// A broker can import a definitions file (vhosts, users, queues and so on) each time it starts. The topology stores
// the file's hash, so that a later start can tell whether the same file has already been applied.

// Definitions returns the hash of the last definitions file that a broker applied at startup. It
// returns "" if no hash was recorded.
func (s *State) Definitions() string { return s.definitions }

type noteDefinitions struct{ hash string }

func (o noteDefinitions) apply(s *State, _ *Effects) OpResult {
	s.definitions = o.hash
	return OpResult{}
}

// AppendNoteDefinitions appends an op that records the hash of a definitions file. This op follows the
// ops that apply the file.
func AppendNoteDefinitions(dst []byte, hash string) []byte {
	return varint.AppendBytes(append(dst, byte(opNoteDefinitions)), hash)
}
