package bench

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"time"
)

// MinimumSize is the smallest body, in bytes, that can be verified.
const MinimumSize = 32

var (
	// errBody is returned for a body that is too short or fails its checksum.
	errBody = errors.New("bench: body damaged")

	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	epoch      = time.Now()
)

// now returns the load generator's monotonic clock, in nanoseconds since the process started.
func now() int64 { return int64(time.Since(epoch)) }

// stamp is the verification header of a body.
type stamp struct {
	from     uint32
	sequence uint64
	sentAt   int64
	run      uint64
}

// newBody returns a body of the given size in bytes, filled with incompressible data. The caller
// writes a stamp into the body before each publish.
func newBody(size int, seed uint64) []byte {
	body := make([]byte, size)
	random := rand.New(rand.NewPCG(seed, uint64(size)))
	for i := MinimumSize; i < len(body); i++ {
		body[i] = byte(random.Uint32())
	}
	return body
}

// put writes s and the CRC into body, which has at least MinimumSize bytes.
func (s stamp) put(body []byte) {
	binary.BigEndian.PutUint32(body[4:], s.from)
	binary.BigEndian.PutUint64(body[8:], s.sequence)
	binary.BigEndian.PutUint64(body[16:], uint64(s.sentAt))
	binary.BigEndian.PutUint64(body[24:], s.run)
	binary.BigEndian.PutUint32(body, crc32.Checksum(body[4:], castagnoli))
}

// readStamp verifies body and returns its stamp, or errBody.
func readStamp(body []byte) (stamp, error) {
	if len(body) < MinimumSize || binary.BigEndian.Uint32(body) != crc32.Checksum(body[4:], castagnoli) {
		return stamp{}, errBody
	}
	return stamp{
		from:     binary.BigEndian.Uint32(body[4:]),
		sequence: binary.BigEndian.Uint64(body[8:]),
		sentAt:   int64(binary.BigEndian.Uint64(body[16:])),
		run:      binary.BigEndian.Uint64(body[24:]),
	}, nil
}
