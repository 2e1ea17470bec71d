package topology

import (
	"encoding/binary"
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// batchVersion is the first byte of every batch.
const batchVersion = 1

// errMalformed is returned for an invalid batch or checkpoint. Only brokers create batches, so this
// error indicates a bug, or data from a different version.
var errMalformed = errors.New("topology: malformed")

// AppendBatch appends the header of a batch; the caller then appends the submissions. The timestamp
// is the leader's clock in nanoseconds since 1970 UTC.
func AppendBatch(dst []byte, now int64) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, batchVersion), uint64(now))
}

// AppendSubmission appends a submission. The ops must come from the Append functions. A session's
// sequence numbers must increase; gaps are allowed.
func AppendSubmission(dst []byte, session entry.SessionID, sequence uint64, ops []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(session))
	dst = binary.AppendUvarint(dst, sequence)
	return varint.AppendBytes(dst, ops)
}

func appendStrings(dst []byte, list []string) []byte {
	return varint.AppendTexts(binary.AppendUvarint(dst, uint64(len(list))), list...)
}

func parseStrings(r *varint.Reader) (list []string) {
	for n := r.Count(1); n > 0 && !r.Failed(); n-- { // Each string takes at least 1 byte, which bounds the count.
		list = append(list, r.Text())
	}
	return list
}

// parseTable returns nil for an empty table.
func parseTable(r *varint.Reader) amqp.Table {
	t, rest, err := amqp.ParseTable(r.Rest())
	if err != nil {
		r.Fail("table")
		return nil
	}
	r.Take(uint64(r.Len() - len(rest))) // Advance r past the table.
	if len(t) == 0 {
		return nil
	}
	return t
}
