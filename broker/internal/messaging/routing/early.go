package routing

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A standalone broker applies a submission before its fsync if the submission promises nothing (see
// raftgroup.Submission.Early). These are a client's publishes without a confirm, and its acks and
// requeues, for classic queues. Transactions, links, idempotent producers and deduplication wait for
// the disk.

// PromisesNothing reports whether a queue lets publishes and settlements take effect before their fsync.
func PromisesNothing(q *topology.Queue) bool {
	return q.Type == "classic" && q.Deduplication().Header == ""
}

// IsEarly reports whether a publish may take effect before its fsync. The tag is 0 if the publish gets
// no confirm.
func (t *Target) IsEarly(tag uint64, r *Route, o *queueargs.PublishOptions, ofLink bool) bool {
	return tag == 0 && t.Early && o.Sequence == 0 && len(r.Deduplicated) == 0 && !ofLink
}
