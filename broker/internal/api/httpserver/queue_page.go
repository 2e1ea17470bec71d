package httpserver

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// manyQueues is the number of queues at which it becomes too slow to fetch every queue's current
// counts. With that many queues, the list is sorted by samples: the counts that were last recorded
// for each queue. The queues on the requested page still show current counts.
const manyQueues = 1000

// writeQueuePage responds with a page of queues, sorted by their samples. It writes nothing and
// returns false if there are few queues, or if the samples don't contain the field to sort by.
func (s *Server) writeQueuePage(w http.ResponseWriter, r *http.Request, in func(vhost string) bool) bool {
	if !r.URL.Query().Has("page") {
		return false
	}
	names := s.config.Source.QueueNames()
	attended := isSet(r, "attention")
	if len(names) < manyQueues && !attended && r.URL.Query().Get("sort") != "attention" {
		return false
	}
	by, ok := orderOf(w, r)
	if !ok {
		return true
	}
	key := queueOrder(by.path)
	if key == nil && attended { // The "attention" filter works on samples, so sort by a field that the samples have.
		key = queueOrder([]string{"attention"})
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
		filtered = s.rates.needingAttention(filtered)
	}
	first, last, ok := wanted.cut(w, len(filtered))
	if !ok {
		return true
	}
	view, ok := s.queueViewer(w, r, last-first)
	if !ok {
		return true
	}
	s.rates.sort(filtered, key)
	if by.reverse {
		slices.Reverse(filtered)
	}
	items := s.config.Source.Describe(filtered[first:last])
	wanted.write(w, narrowedViews(r, items, view), len(items), len(filtered), all)
	return true
}

// sampleKey is a sort key for queues: either a number from a queue's samples, or the queue's name.
type sampleKey struct {
	number func(*rate[queueSample]) float64
	byName bool
}

// queueOrder returns the sort key for a field's path, or nil if samples don't have the field.
func queueOrder(path []string) *sampleKey {
	count := func(get func(*queueSample) uint64) *sampleKey {
		return &sampleKey{number: func(r *rate[queueSample]) float64 { return float64(get(&r.after)) }}
	}
	change := func(get func(*queueSample) uint64) *sampleKey {
		return &sampleKey{number: func(r *rate[queueSample]) float64 { return float64(r.change(get)) }}
	}
	lengths := map[string]func(*queueSample) uint64{
		"messages": (*queueSample).messages, "messages_delayed": func(q *queueSample) uint64 { return q.delayed },
		"messages_ready": func(q *queueSample) uint64 { return q.ready }, "messages_unacknowledged": func(q *queueSample) uint64 { return q.unacked },
		"message_bytes": func(q *queueSample) uint64 { return q.bytes }, "consumers": func(q *queueSample) uint64 { return q.consumers },
	}
	switch field := strings.Join(path, "."); {
	case field == "", field == "vhost":
		return &sampleKey{} // The names are already in this order.
	case field == "name":
		return &sampleKey{byName: true}
	case field == "attention":
		return &sampleKey{number: func(r *rate[queueSample]) float64 { return r.after.order() }}
	case field == "oldest_message_age":
		now := time.Now()
		return &sampleKey{number: func(r *rate[queueSample]) float64 { return float64(r.after.age(now)) }}
	case lengths[field] != nil:
		return count(lengths[field])
	case lengths[strings.TrimSuffix(field, "_details.rate")] != nil:
		return change(lengths[strings.TrimSuffix(field, "_details.rate")])
	case len(path) > 1 && path[0] == "message_stats":
		counter := counterNamed(strings.TrimSuffix(path[1], "_details"))
		if counter == nil {
			return nil
		}
		get := func(q *queueSample) uint64 { return counter(&q.Counters) }
		if len(path) == 3 && path[2] == "rate" {
			return change(get)
		} else if len(path) == 2 {
			return count(get)
		}
	}
	return nil
}

// counterNamed finds a counter by its name in a message_stats object.
func counterNamed(name string) func(*figures.Counters) uint64 {
	for _, c := range messageCounters {
		if c.name == name {
			return c.get
		}
	}
	return nil
}

// needingAttention returns those of the given queues that may need an operator's attention.
func (r *rates) needingAttention(queues []apitypes.QueueName) []apitypes.QueueName {
	r.mu.Lock()
	defer r.mu.Unlock()
	return filter(queues, func(q *apitypes.QueueName) bool {
		s := r.mu.queues[*q]
		return s != nil && s.after.needs != 0
	})
}

// sort sorts queues by the key. REQUIRES: queues is sorted by vhost and name.
func (r *rates) sort(queues []apitypes.QueueName, by *sampleKey) {
	if by.byName {
		base.SortStable(queues, func(a, b apitypes.QueueName) int { return cmp.Compare(a.Name, b.Name) })
	}
	if by.number == nil {
		return
	}
	type keyed struct {
		queue apitypes.QueueName
		key   float64
	}
	list := make([]keyed, len(queues))
	r.mu.Lock()
	for i, q := range queues {
		list[i].queue = q
		if s := r.mu.queues[q]; s != nil {
			list[i].key = by.number(&s.rate)
		}
	}
	r.mu.Unlock()
	base.SortStable(list, func(a, b keyed) int { return cmp.Compare(a.key, b.key) })
	for i := range list {
		queues[i] = list[i].queue
	}
}
