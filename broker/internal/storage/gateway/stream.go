package gateway

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Stream describes a stream. The result includes the offset and the sequence number that are stored under the
// given consumer's or producer's name. It reflects all earlier submissions.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (c *Client) Stream(ctx context.Context, q entry.QueueID, name string) (queue.StreamInfo, error) {
	m, err := c.Here.leader.callAndWait(ctx, groupmsg.DescribeStream{Queue: q, Name: name})
	return m.Stream().Info, err
}

// SearchStream looks for a stream's first chunk that is not older than the given time. The leader finds only the
// file that holds the chunk, and the replica that reads the file does the rest. So the results are that file's first
// offset, and the lowest chunk time to accept from there on. The caller puts both into a chunks.Query.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (c *Client) SearchStream(ctx context.Context, q entry.QueueID, since int64) (offset uint64, chunkTime int64, err error) {
	m, err := c.Here.leader.callAndWait(ctx, groupmsg.SearchStream{Queue: q, Since: since})
	found := m.Found()
	return found.Offset, found.ChunkTime, err
}

// CountStreamAcks lets the leader count n acks of a stream's consumer. Unlike a queue's acks, they are not in the log.
func (c *Client) CountStreamAcks(id queue.ConsumerID, n uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.consumers.all[id] != nil && c.mu.err == nil {
		c.mu.link.send(groupmsg.Credit{Consumer: id, StreamAcks: n})
	}
}

// StreamNames describes a stream, and lists its stored offsets and producers.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (r Requests) StreamNames(ctx context.Context, q entry.QueueID) (queue.StreamInfo, []chunks.Named, error) {
	m, err := r.leader.callAndWait(ctx, groupmsg.AskNames{Queue: q})
	if err != nil {
		return queue.StreamInfo{}, nil, err
	}
	names, err := m.Names()
	return names.Info, names.All, err
}

// RetentionUsed returns a fraction for each offset of a stream: see groupmsg.Retention.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (r Requests) RetentionUsed(ctx context.Context, q entry.QueueID, offsets []uint64) ([]float64, error) {
	m, err := r.leader.callAndWait(ctx, groupmsg.AskRetention{Queue: q, Offsets: offsets})
	if err != nil {
		return nil, err
	}
	used := m.Retention().Used
	if len(used) != len(offsets) {
		return nil, groupmsg.ErrMalformed
	}
	return used, nil
}
