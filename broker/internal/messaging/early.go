package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A standalone broker applies a submission before its fsync if the submission promises nothing (see
// raftgroup.Submission.Early). These are a client's publishes without a confirm, and its acks and
// requeues, for classic queues. Transactions, links, idempotent producers and deduplication wait for
// the disk.

// promisesNothing reports whether a queue lets publishes and settlements take effect before their fsync.
func promisesNothing(q *topology.Queue) bool {
	return q.Type == "classic" && q.Deduplication().Header == ""
}

// isEarly reports whether a publish may take effect before its fsync. The tag is 0 if the publish gets
// no confirm.
func (t *target) isEarly(tag uint64, r *route, o *queueargs.PublishOptions, ofLink bool) bool {
	return tag == 0 && t.early && o.Sequence == 0 && len(r.deduplicated) == 0 && !ofLink
}
