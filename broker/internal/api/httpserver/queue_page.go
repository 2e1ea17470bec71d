package httpserver

import (
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// manyQueues is the number of queues at which it becomes too slow to fetch every queue's current
// counts. With that many queues, the list is sorted by samples: the counts that were last recorded
// for each queue. The queues on the requested page still show current counts.
const manyQueues = 1000

// writeQueuePage responds with a page of queues, sorted by their samples. It writes nothing and
// returns false if there are few queues, or if the samples don't contain the field to sort by.
func (s *queueHandlers) writeQueuePage(w http.ResponseWriter, r *http.Request, in func(vhost string) bool) bool {
	if !r.URL.Query().Has("page") {
		return false
	}
	names := s.source.QueueNames()
	attended := isSet(r, "attention")
	if len(names) < manyQueues && !attended && r.URL.Query().Get("sort") != "attention" {
		return false
	}
	by, ok := orderOf(w, r)
	if !ok {
		return true
	}
	key := sampling.QueueOrder(by.path)
	if key == nil && attended { // The "attention" filter works on samples, so sort by a field that the samples have.
		key = sampling.QueueOrder([]string{"attention"})
	}
	if key == nil {
		return false
	}
	wanted, ok := pageOf(w, r)
	if !ok {
		return true
	}
	all, filtered, shouldAbort := 0, make([]apitypes.QueueName, 0, len(names)), abortCheck(r)
	for i, q := range names {
		if shouldAbort(i) {
			tooSlow(w)
			return true
		}
		if !in(q.Vhost) {
			continue
		}
		all++
		if wanted.name(q.Name) {
			filtered = append(filtered, q)
		}
	}
	if attended {
		filtered = s.sampler.NeedingAttention(filtered)
	}
	first, last, ok := wanted.cut(w, len(filtered))
	if !ok {
		return true
	}
	view, ok := s.queueViewer(w, r, last-first)
	if !ok {
		return true
	}
	s.sampler.Sort(filtered, key)
	if by.reverse {
		slices.Reverse(filtered)
	}
	items := s.source.Describe(filtered[first:last])
	s.addHeadTimestamps(w, r, items)
	wanted.write(w, narrowedViews(r, items, view), len(items), len(filtered), all)
	return true
}

// writeManyQueues responds with all queues, and fetches their counts part by part. It writes nothing and returns false
// if there are few queues, or if the request wants a page or another order.
func (s *queueHandlers) writeManyQueues(w http.ResponseWriter, r *http.Request, in func(vhost string) bool) bool {
	query, names := r.URL.Query(), s.source.QueueNames()
	if len(names) < manyQueues || query.Has("page") || query.Has("sort") || query.Has("sort_reverse") {
		return false
	}
	names = slices.DeleteFunc(slices.Clone(names), func(q apitypes.QueueName) bool { return !in(q.Vhost) })
	parts := func(yield func([]apitypes.Queue) bool) {
		for asked := range slices.Chunk(names, describedAtOnce) {
			described := s.source.Describe(asked)
			s.addHeadTimestamps(w, r, described)
			for part := range slices.Chunk(described, listPart) {
				if !yield(part) {
					return
				}
			}
		}
	}
	if view, ok := s.queueViewer(w, r, len(names)); ok {
		writeParts(w, r, parts, view)
	}
	return true
}

// describedAtOnce is larger than listPart, because each call costs a round trip, or a wait for a silent leader.
const describedAtOnce = 5000
