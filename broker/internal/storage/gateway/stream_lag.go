package gateway

import (
	"context"
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A stream's retention removes its oldest messages, even if a slow reader still needs them. This file has the call
// that tells how close the messages at given offsets are to removal. The answer has a fraction for each offset, which
// says how much of the stream's limit on size or age is used up for that message: from 0 for a message that is safe,
// to 1 for a message that is removed.

// retentionFlag is the position of a bit in Message.n. The call is a MsgStream with that bit set, and its answer has
// the bit set too.
const retentionFlag = 6

// RetentionQuestion reads a MsgStream. It returns false if the message asks something else.
func (m *Message) RetentionQuestion() (offsets []uint64, asks bool) {
	return m.numbers, m.flag(retentionFlag)
}

// NewRetentionReply answers the call with a fraction for each offset.
func NewRetentionReply(used []float64) *Message {
	m := &Message{Kind: MsgReply, n: 1 << retentionFlag}
	for _, fraction := range used {
		m.numbers = append(m.numbers, math.Float64bits(fraction))
	}
	return m
}

// RetentionUsed asks the leader for the fraction of each offset: see queue.Streams.RetentionUsed.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (r Requests) RetentionUsed(ctx context.Context, q entry.QueueID, offsets []uint64) (used []float64, _ error) {
	m, err := r.leader.callAndWait(ctx, &Message{Kind: MsgStream, Queue: q, n: 1 << retentionFlag, numbers: offsets})
	if err != nil {
		return nil, err
	}
	if !m.flag(retentionFlag) || len(m.numbers) != len(offsets) {
		return nil, ErrMalformed
	}
	for _, bits := range m.numbers {
		used = append(used, math.Float64frombits(bits))
	}
	return used, nil
}
