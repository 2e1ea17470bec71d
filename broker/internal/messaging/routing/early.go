package routing

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A standalone broker may apply a submission before its fsync, so that consumers need not wait for the disk: see
// raftgroup.Submission.Early. A power failure can undo such an early submission, so it must promise nothing.
//
// Only a classic queue's publishes without confirms, its acks and its requeues can be early. Transactions, links,
// idempotent producers and deduplication always wait for the disk.

// PromisesNothing reports whether a queue lets publishes and settlements take effect before their fsync.
func PromisesNothing(q *topology.Queue) bool {
	return q.Type == "classic" && q.Deduplication().Header == ""
}

// IsEarly reports whether a publish may take effect before its fsync. The tag is 0 if the publish gets
// no confirm.
func (t *Target) IsEarly(tag uint64, r *Route, o *queueargs.PublishOptions, ofLink bool) bool {
	return tag == 0 && t.Early && o.Sequence == 0 && len(r.Deduplicated) == 0 && !ofLink
}
