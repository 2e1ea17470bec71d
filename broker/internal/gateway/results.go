package gateway

import (
	"encoding/binary"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Result is the outcome of a submission. A weak Result only reports that the weak quorum holds; a
// second Result follows when the submission is applied.
type Result struct {
	Seq    uint64
	Index  uint64 // the entry that applied the submission; 0 if not applied
	failed string // why it was refused; "" if it was not
	ops    []byte // the ops' results; the encoding depends on the kind of group
}

// weak reports whether the submission is neither applied nor refused yet.
func (r *Result) weak() bool { return r.Index == 0 && r.failed == "" }

// appendResults encodes the results of a queue group's ops.
func appendResults(dst []byte, results []queue.OpResult) []byte {
	for _, r := range results {
		dst = binary.AppendUvarint(dst, uint64(r.Op))
		dst = append(dst, byte(r.Kind), byte(r.Code))
		dst = binary.AppendUvarint(dst, r.N)
	}
	return dst
}

func parseResults(b []byte) (results []queue.OpResult, err error) {
	r := wireReader{b: b}
	for len(r.b) > 0 {
		o := queue.OpResult{Op: int(r.number())}
		if len(r.b) < 2 {
			return nil, fmt.Errorf("%w: results", ErrMalformed)
		}
		o.Kind, o.Code = queue.Kind(r.b[0]), queue.Code(r.b[1])
		r.b = r.b[2:]
		o.N = r.number()
		results = append(results, o)
	}
	if r.bad {
		return nil, fmt.Errorf("%w: results", ErrMalformed)
	}
	return results, nil
}

// appendTopologyResults encodes the results of the topology group's ops.
func appendTopologyResults(dst []byte, results []topology.OpResult) []byte {
	for _, r := range results {
		dst = appendWireBytes(append(dst, byte(r.Code)), []byte(r.Name))
	}
	return dst
}

// parseTopologyResults is the inverse of appendTopologyResults. The results carry only the name of
// a queue or exchange, not its record.
func parseTopologyResults(b []byte) (results []topology.OpResult, err error) {
	r := wireReader{b: b}
	for len(r.b) > 0 {
		o := topology.OpResult{Code: topology.Code(r.b[0])}
		r.b = r.b[1:]
		o.Name = string(r.bytes())
		results = append(results, o)
	}
	if r.bad {
		return nil, fmt.Errorf("%w: topology results", ErrMalformed)
	}
	return results, nil
}
