package sampling

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// SortKey is a sort key for queues: either a number from a queue's samples, or the queue's name.
type SortKey struct {
	number func(*rate[queueSample]) float64
	byName bool
}

// QueueOrder returns the sort key for a field's path, or nil if samples don't have the field.
func QueueOrder(path []string) *SortKey {
	count := func(get func(*queueSample) uint64) *SortKey {
		return &SortKey{number: func(r *rate[queueSample]) float64 { return float64(get(&r.after)) }}
	}
	change := func(get func(*queueSample) uint64) *SortKey {
		return &SortKey{number: func(r *rate[queueSample]) float64 { return float64(r.change(get)) }}
	}
	lengths := map[string]func(*queueSample) uint64{
		"messages":                (*queueSample).messages,
		"messages_delayed":        func(q *queueSample) uint64 { return q.delayed },
		"messages_ready":          func(q *queueSample) uint64 { return q.ready },
		"messages_unacknowledged": func(q *queueSample) uint64 { return q.unacked },
		"message_bytes":           func(q *queueSample) uint64 { return q.bytes },
		"consumers":               func(q *queueSample) uint64 { return q.consumers },
	}
	switch field := strings.Join(path, "."); {
	case field == "", field == "vhost":
		return &SortKey{} // The names are already in this order.
	case field == "name":
		return &SortKey{byName: true}
	case field == "attention":
		return &SortKey{number: func(r *rate[queueSample]) float64 { return r.after.order() }}
	case field == "oldest_message_age":
		now := time.Now()
		return &SortKey{number: func(r *rate[queueSample]) float64 { return float64(r.after.age(now)) }}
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

// NeedingAttention returns those of the given queues that may need an operator's attention. It reuses
// the given slice.
func (s *Sampler) NeedingAttention(queues []apitypes.QueueName) []apitypes.QueueName {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(queues, func(name apitypes.QueueName) bool {
		q := s.mu.queues[name]
		return q == nil || q.after.needs == 0
	})
}

// Sort sorts queues by the key. REQUIRES: queues is sorted by vhost and name.
func (s *Sampler) Sort(queues []apitypes.QueueName, by *SortKey) {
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
	s.mu.Lock()
	for i, q := range queues {
		list[i].queue = q
		if found := s.mu.queues[q]; found != nil {
			list[i].key = by.number(&found.rate)
		}
	}
	s.mu.Unlock()
	base.SortStable(list, func(a, b keyed) int { return cmp.Compare(a.key, b.key) })
	for i := range list {
		queues[i] = list[i].queue
	}
}
