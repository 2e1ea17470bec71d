package groupmsg

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Submit carries a submission to the leader, which answers with a Result. The Body is a *Submit. Once sent, it belongs
// to the leader, whose loop takes the embedded submission as it is.
type Submit struct {
	// The gateway sets Seq, Ops, Quorum, MayLinger, MayWait and Early. Early reaches only a leader on the same broker.
	raftgroup.Submission
	// Settlements lists the messages that the ops settle or requeue.
	Settlements []Settlement
	// IsWeak is set if the ack quorum is smaller than a majority.
	IsWeak bool
}

func (s *Submit) frame() frame {
	return frame{
		kind: kindSubmit, seq: s.Seq, quorum: int64(s.Quorum), data: s.Ops, settlements: s.Settlements,
		n: flagBits(s.IsWeak, s.MayLinger, s.MayWait),
	}
}

func (f *frame) submit() *Submit {
	s := &Submit{Settlements: f.settlements}
	s.Seq, s.Quorum, s.Ops = f.seq, replicate.Quorum(f.quorum), f.data
	s.IsWeak, s.MayLinger, s.MayWait = f.flag(0), f.flag(1), f.flag(2)
	return s
}

// Settlement says that a channel has acked, rejected or requeued messages.
type Settlement struct {
	Channel  queue.ChannelID
	Queue    entry.QueueID
	Ranges   []entry.Range
	Requeued bool // the messages will be delivered again
	// NotByAck is set if no client acked the messages: they were delivered with no-ack, or rejected.
	NotByAck bool
	// Rejected is set, together with NotByAck, if the messages were rejected.
	Rejected bool
	// Dependent is set for a transaction's acks that count only if its publishes are stored (the op
	// queue.SettleIfStored). The group skips such acks if an earlier op of the submission has failed. Other settled
	// messages leave their channel at once, but these stay with it, at the gateway and at the leader, until the op has
	// removed them.
	Dependent bool
	// IsPrompt is set, together with Requeued, if the op is queue.Requeue, and the messages may be delivered again before
	// it is committed: see queue.RequeuePromptly. A leader of release 0.7.0 ignores the flag.
	IsPrompt bool
}

func (s *Settlement) append(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(s.Channel)), uint64(s.Queue))
	return binary.AppendUvarint(appendRanges(dst, s.Ranges), flagBits(s.Requeued, s.NotByAck, s.Rejected, s.Dependent, s.IsPrompt))
}

func readSettlement(r *varint.Reader) Settlement {
	s := Settlement{Channel: queue.ChannelID(r.Uvarint()), Queue: entry.QueueID(r.Uvarint()), Ranges: readRanges(r)}
	bits := r.Uvarint()
	s.Requeued, s.NotByAck, s.Rejected, s.Dependent = bits&1 != 0, bits&2 != 0, bits&4 != 0, bits&8 != 0
	s.IsPrompt = bits&16 != 0
	return s
}

// Results carries the outcomes of submissions to their gateway.
type Results []Result

func (r Results) frame() frame { return frame{kind: kindResults, results: r} }

// Result is the outcome of the submission with the number Seq. A submission with a weak ack quorum may get two Results.
// The first has the zero Outcome, and only reports that this quorum is reached.
//
// Another broker gets the outcome's index, the text of its error, and the results of its ops. Of a topology's result it
// gets only the code and the name.
type Result struct {
	Seq     uint64
	Outcome raftgroup.Outcome
}

func (r *Result) append(dst []byte) []byte {
	o := &r.Outcome
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, r.Seq), o.Index)
	if o.Err != nil {
		return varint.AppendBytes(varint.AppendBytes(dst, o.Err.Error()), "")
	}
	var onStack [128]byte
	ops := onStack[:0]
	// At most one of the two lists has elements: o.Topology for the topology, or o.Ops for a group of queues.
	for i := range o.Topology {
		ops = varint.AppendBytes(append(ops, byte(o.Topology[i].Code)), o.Topology[i].Name)
	}
	for _, op := range o.Ops {
		ops = appendOpResult(ops, op)
	}
	return varint.AppendBytes(varint.AppendBytes(dst, ""), ops)
}

// withQueue is set in the code of an op's result that ends with a queue's id. It needs topology.FullQueueLevel.
const withQueue = 0x80

func appendOpResult(dst []byte, op queue.OpResult) []byte {
	dst = append(binary.AppendUvarint(dst, uint64(op.Op)), byte(op.Kind))
	if op.Queue == 0 {
		return binary.AppendUvarint(append(dst, byte(op.Code)), op.N)
	}
	dst = binary.AppendUvarint(append(dst, byte(op.Code)|withQueue), op.N)
	return binary.LittleEndian.AppendUint64(dst, uint64(op.Queue))
}

func readOpResult(r *varint.Reader) queue.OpResult {
	op := queue.OpResult{Op: int(r.Uvarint()), Kind: queue.Kind(r.Byte()), Code: queue.Code(r.Byte()), N: r.Uvarint()}
	if op.Code&withQueue != 0 {
		op.Code, op.Queue = op.Code&^withQueue, entry.QueueID(r.Uint64())
	}
	return op
}

// readResult decodes a result of the given group.
func readResult(r *varint.Reader, group entry.GroupID) Result {
	seq, o := r.Uvarint(), raftgroup.Outcome{Index: r.Uvarint()}
	failure, in := r.Text(), varint.NewReader(r.Bytes())
	for in.Len() > 0 {
		if group == entry.Topology {
			o.Topology = append(o.Topology, topology.OpResult{Code: topology.Code(in.Byte()), Name: in.Text()})
		} else {
			o.Ops = append(o.Ops, readOpResult(&in))
		}
	}
	switch failure {
	case "":
		o.Err = in.Err(ErrMalformed)
	case raftgroup.ErrPublishTimeout.Error(): // This text is part of the protocol.
		o.Err = raftgroup.ErrPublishTimeout
	default:
		o.Err = RemoteError(failure)
	}
	return Result{seq, o}
}
