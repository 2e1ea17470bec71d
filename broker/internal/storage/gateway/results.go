package gateway

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
	"github.com/mirrormq/mirrormq/queue"
)

// Result is the outcome of a submission. A submission with a weak ack quorum (less than a majority)
// may get two Results. The first only reports that this quorum is reached, and the second follows
// when the submission is applied.
type Result struct {
	Seq    uint64
	Index  uint64 // the index of the entry that applied the submission; 0 if it is not applied
	failed string // why the submission was refused; "" if it was not
	ops    []byte // the ops' results; the encoding depends on the kind of group
}

// newResult encodes an outcome. For an op of the topology group, the result carries only the name of
// the queue or exchange, not its whole record.
func newResult(seq uint64, o raftgroup.Outcome) Result {
	r := Result{Seq: seq, Index: o.Index}
	if o.Err != nil {
		r.failed = o.Err.Error()
		return r
	}
	// At most one of the two lists has elements: o.Topology for the topology, or o.Ops for a group of queues.
	for _, op := range o.Topology {
		r.ops = varint.AppendBytes(append(r.ops, byte(op.Code)), op.Name)
	}
	for _, op := range o.Ops {
		r.ops = append(binary.AppendUvarint(r.ops, uint64(op.Op)), byte(op.Kind), byte(op.Code))
		r.ops = binary.AppendUvarint(r.ops, op.N)
	}
	return r
}

// outcome decodes a result of the given group.
func (r Result) outcome(group entry.GroupID) raftgroup.Outcome {
	o, in := raftgroup.Outcome{Index: r.Index}, varint.NewReader(r.ops)
	for in.Len() > 0 {
		if group == entry.Topology {
			o.Topology = append(o.Topology, topology.OpResult{Code: topology.Code(in.Byte()), Name: in.Text()})
		} else {
			o.Ops = append(o.Ops, queue.OpResult{Op: int(in.Uvarint()), Kind: queue.Kind(in.Byte()), Code: queue.Code(in.Byte()), N: in.Uvarint()})
		}
	}
	switch r.failed {
	case "":
		o.Err = in.Err(ErrMalformed)
	case raftgroup.ErrPublishTimeout.Error(): // This text is part of the protocol.
		o.Err = raftgroup.ErrPublishTimeout
	default:
		o.Err = RemoteError(r.failed)
	}
	return o
}
