package httpserver

import (
	"fmt"
	"net/http"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// queueViewer returns a function that builds a queue's view with the requested history. If the
// history would be too large for the given number of queues, queueViewer writes an error response
// and returns false.
func (s *queueHandlers) queueViewer(w http.ResponseWriter, r *http.Request, queues int) (view func(*apitypes.Queue) any, ok bool) {
	requested := windowsOf(r)
	if queues*s.sampler.NumbersPerQueue(requested) > maxNumbers {
		badRequest(w, fmt.Sprintf("too much history for %d queues: ask for fewer queues (page, page_size), or for fewer samples (lengths_incr, msg_rates_incr)", queues))
		return nil, false
	}
	return func(q *apitypes.Queue) any {
		v := s.queueView(q, requested)
		if v.CountsUnknown {
			return withoutCounts(detailedQueue{Queue: v})
		}
		return v
	}, true
}

// uncountedQueue hides a queue's counts behind fields that JSON omits.
type uncountedQueue struct {
	detailedQueue
	Consumers    struct{} `json:"consumers,omitzero"`
	Messages     struct{} `json:"messages,omitzero"`
	Ready        struct{} `json:"messages_ready,omitzero"`
	Unacked      struct{} `json:"messages_unacknowledged,omitzero"`
	Delayed      struct{} `json:"messages_delayed,omitzero"`
	Bytes        struct{} `json:"message_bytes,omitzero"`
	BytesReady   struct{} `json:"message_bytes_ready,omitzero"`
	BytesUnacked struct{} `json:"message_bytes_unacknowledged,omitzero"`
}

func withoutCounts(q detailedQueue) uncountedQueue {
	q.QueueStorage = nil
	return uncountedQueue{detailedQueue: q}
}

// queueView adds rates, history and derived fields to a queue.
func (s *queueHandlers) queueView(q *apitypes.Queue, w sampling.Windows) apitypes.Queue {
	v := *q
	r := s.sampler.Queue(q, w)
	v.Arguments, v.Effective = jsonTable(q.Arguments), jsonTable(q.Effective)
	for key, setting := range q.InForce { // The map belongs to this request.
		v.InForce[key] = apitypes.Setting{Value: jsonValue(setting.Value, 0), From: setting.From}
	}
	v.Messages = q.Ready + q.Unacked + q.Delayed
	all, ready, unacked, delayed := r.Messages(), r.Ready(), r.Unacked(), r.Delayed()
	v.MessagesDetails, v.ReadyDetails, v.UnackedDetails, v.DelayedDetails = &all, &ready, &unacked, &delayed
	v.MessageStats = r.Stats(&q.Counters)
	v.Attention = r.Attention()
	inGaps, hasUncounted := s.sampler.DamageOf(q.Key())
	v.Removed[figures.Damaged] += inGaps
	v.DamagedAtLeast = hasUncounted
	if !q.Oldest.IsZero() {
		v.OldestAge = max(time.Since(q.Oldest), 0).Milliseconds()
	}
	v.QueueStorage = storageOf(&v)
	v.Capacity = r.Capacity(q)
	v.Utilisation = v.Capacity
	if len(q.Members) > 0 && q.State == "running" { // Otherwise Node is only the last known leader.
		v.Leader = q.Node
	}
	return v
}

// addDerived gives the metrics the same storage and capacity as queueView gives the API.
func (s *queueHandlers) addDerived(q *apitypes.Queue) {
	r := s.sampler.Queue(q, sampling.Windows{})
	q.Messages = q.Ready + q.Unacked + q.Delayed
	q.QueueStorage = storageOf(q)
	q.Capacity = r.Capacity(q)
}

// messageMemory is the approximate memory overhead of a message, in bytes; see package queue.
const messageMemory = 28

// segmentMemory is the memory of a stream's segment, in bytes. A stream needs none for a message.
const segmentMemory = 96

// storageOf counts a queue's messages in memory and on disk.
func storageOf(q *apitypes.Queue) *apitypes.QueueStorage {
	overhead := q.Messages*messageMemory + q.ExtraMemory
	if q.QueueStream != nil {
		overhead = q.Segments * segmentMemory
	}
	if entry.GroupID(q.Group) < entry.Volatile {
		return &apitypes.QueueStorage{Memory: overhead, MessagesPersistent: q.Messages, BytesPersistent: q.Bytes}
	}
	return &apitypes.QueueStorage{Memory: overhead + q.Bytes, MessagesRAM: q.Messages, ReadyRAM: q.Ready, UnackedRAM: q.Unacked, BytesRAM: q.Bytes}
}
