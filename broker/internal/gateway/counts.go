package gateway

import "fmt"

// QueueTraffic counts what consumers did with a queue. A new leader starts from the totals
// that its broker has recorded.
type QueueTraffic struct {
	Delivered, DeliveredNoAck, Redelivered, Got, Acked, GotNoAck uint64
}

// QueueCounts are the ready and unacked messages of a queue, its consumers and its
// traffic.
type QueueCounts struct {
	exists         bool // false only in the answer to CountAfterReadIndex
	Ready, Unacked uint64
	Consumers      int
	Bytes          uint64
	Published      uint64
	// Number distinguishes the queue from earlier queues with the same id in this group. It is set
	// from format level 1 on.
	Number uint64
	// Oldest is when the oldest message came, in nanoseconds of the Unix epoch; 0 if that is not known.
	Oldest int64
	QueueTraffic
}

// countFields is how many of a Message's Numbers hold the counts of one queue. Release 0.1.0 reads
// only firstFields. A request gives in M how many fields its sender reads; 0.1.0 sends 0.
const countFields, firstFields = 13, 10

// Append appends the counts to the Numbers of a MsgReply. reads is how many fields per queue the
// receiver understands.
func (c *QueueCounts) Append(numbers []uint64, reads uint64) []uint64 {
	all := [countFields]uint64{
		c.Ready, c.Unacked, uint64(c.Consumers), c.Bytes, c.Published,
		c.Delivered, c.DeliveredNoAck, c.Redelivered, c.Got, c.Acked, c.GotNoAck, c.Number,
		uint64(c.Oldest),
	}
	return append(numbers, all[:min(max(reads, firstFields), countFields)]...)
}

// parseCounts decodes the counts for the given number of queues from an answer.
func parseCounts(m *Message, queues int) ([]QueueCounts, error) {
	fields := len(m.Numbers) / max(queues, 1)
	if len(m.Numbers) != fields*queues || queues > 0 && fields < firstFields {
		return nil, fmt.Errorf("%w: got %d counts for %d queues", ErrMalformed, len(m.Numbers), queues)
	}
	counts := make([]QueueCounts, 0, queues)
	for i := range queues {
		var n [countFields]uint64
		copy(n[:], m.Numbers[i*fields:(i+1)*fields])
		counts = append(counts, QueueCounts{
			exists: m.Code != ReplyNoQueue,
			Ready:  n[0], Unacked: n[1], Consumers: int(n[2]), Bytes: n[3], Published: n[4], Number: n[11], Oldest: int64(n[12]),
			QueueTraffic: QueueTraffic{Delivered: n[5], DeliveredNoAck: n[6], Redelivered: n[7], Got: n[8], Acked: n[9], GotNoAck: n[10]},
		})
	}
	return counts, nil
}
