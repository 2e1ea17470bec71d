package topology

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A broker with an outdated topology could miss a new binding when it routes a publish. Asking the leader before each
// publish would be slow. Changes of the topology are much rarer than publishes, so each change waits for the brokers
// instead. It waits only for the "admitted" brokers, and an op in the log admits a broker. The client that asked for a
// change gets its answer only once every admitted broker has applied it, or has lost its admission. An admitted broker
// therefore knows every answered change, and may route at once. This file stores the admissions, and package freshness
// has the protocol.

// setAdmission replaces a broker's admission. The token 0 ends it.
type setAdmission struct {
	broker string
	token  uint64
}

// AppendAdmit admits a broker. The token tells this admission from the broker's earlier ones, so it must be new,
// and not 0. The op must be the first of its submission, because ChangesAdmissions looks only there.
func AppendAdmit(dst []byte, broker string, token uint64) []byte {
	return binary.AppendUvarint(varint.AppendBytes(append(dst, byte(opSetAdmission)), broker), token)
}

// AppendSkip ends a broker's admission, so that changes no longer wait for that broker. The submission must begin
// with this op or with another op on admissions, so that ChangesAdmissions finds it.
func AppendSkip(dst []byte, broker string) []byte { return AppendAdmit(dst, broker, 0) }

func (o setAdmission) apply(s *State, _ *Effects) OpResult {
	if o.token == 0 {
		delete(s.admissions, o.broker)
	} else {
		s.admissions[o.broker] = o.token
	}
	return OpResult{}
}

// Admission returns the token of a broker's admission, or 0 if it has none.
func (s *State) Admission(broker string) uint64 { return s.admissions[broker] }

// Admitted returns the admitted brokers, sorted. Some may no longer be members.
func (s *State) Admitted() []string { return slices.Sorted(maps.Keys(s.admissions)) }

// ChangesAdmissions reports whether an entry begins or ends an admission. Such an entry is a landmark, which the
// topology's group must recognize without applying it. So the function reads only the code of each submission's first
// op.
func ChangesAdmissions(payload []byte) bool {
	r := varint.NewReader(payload)
	r.Byte()   // the version
	r.Uint64() // the time
	for r.Len() > 0 && !r.Failed() {
		r.Uvarint() // the session
		r.Uvarint() // the sequence number
		if ops := r.Bytes(); len(ops) > 0 && opCode(ops[0]) == opSetAdmission {
			return true
		}
	}
	return false
}
