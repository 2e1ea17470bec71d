package backupfile

import (
	"errors"
	"io"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Summary describes the contents of a backup.
type Summary struct {
	Head
	Size      int64   `json:"size"` // the backup's length in bytes
	Vhosts    int     `json:"vhosts"`
	Exchanges int     `json:"exchanges"`
	Bindings  int     `json:"bindings"`
	Users     int     `json:"users"`
	Queues    []Queue `json:"queues"` // sorted by vhost and name
	// Sessions and Retained count MQTT's persistent sessions and retained messages.
	Sessions int `json:"mqtt_sessions,omitempty"`
	Retained int `json:"mqtt_retained_messages,omitempty"`
	// Gaps lists the messages of streams that no running replica had, so that the backup lacks them. The counts
	// leave them out.
	Gaps apitypes.StreamGaps `json:"gaps,omitempty"`
	// Damaged lists the queues with messages that could not be read. The other counts leave those out too.
	Damaged []Queue `json:"damaged,omitempty"`
}

// IsComplete reports whether the backup has every message.
func (s *Summary) IsComplete() bool { return len(s.Gaps)+len(s.Damaged)+len(s.SetAside) == 0 }

// Queue is a queue of a backup.
type Queue struct {
	Vhost    string `json:"vhost"`
	Name     string `json:"name"`
	Messages uint64 `json:"messages"`
	Bytes    uint64 `json:"bytes"`
}

// Summarize reads the rest of a backup. A nil error means that the backup is intact. The callback is
// called with the number of messages read so far.
func (r *Reader) Summarize(progress func(messages uint64)) (*Summary, error) {
	s := &Summary{Head: r.Head, Users: len(r.Topology.Users().All())}
	byID := make(map[entry.QueueID]*Queue)
	for _, v := range r.Topology.Vhosts() {
		s.Vhosts++
		s.Sessions += len(r.MQTTState[v.Name].Sessions)
		s.Retained += len(r.MQTTState[v.Name].Retained)
		s.Bindings += len(r.Topology.Bindings(v.Name))
		for _, x := range r.Topology.Exchanges(v.Name) {
			if !x.Predeclared {
				s.Exchanges++
			}
		}
	}
	for _, q := range r.Topology.Registry().All() {
		byID[q.ID] = &Queue{Vhost: q.Vhost, Name: q.Name}
	}
	s.Messages, s.Bytes = 0, 0 // Recount, leaving out queues that were deleted during the backup.
	inStreams, err := r.countStreams(s, byID, progress)
	if err != nil {
		return nil, err
	}
	var m Message
	leftOut := make(map[entry.QueueID]uint64)
	for {
		err := r.Next(&m)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		for i := range m.Copies {
			if q := byID[m.Copies[i].Queue]; q != nil {
				q.Messages++
				q.Bytes += uint64(len(m.Content))
				s.Messages++
				s.Bytes += uint64(len(m.Content))
			}
		}
		for _, id := range m.leftOutOf() {
			leftOut[id]++
		}
		progress(inStreams + r.counts.messages)
	}
	for id, n := range base.InKeyOrder(leftOut) {
		if q := byID[id]; q != nil {
			s.Damaged = append(s.Damaged, Queue{Vhost: q.Vhost, Name: q.Name, Messages: n})
		}
	}
	s.Queues, s.Size = make([]Queue, 0, len(byID)), r.Read()
	for _, q := range byID {
		s.Queues = append(s.Queues, *q)
	}
	base.Sort(s.Queues, func(a, b Queue) int {
		if by := strings.Compare(a.Vhost, b.Vhost); by != 0 {
			return by
		}
		return strings.Compare(a.Name, b.Name)
	})
	return s, nil
}

// countStreams reads the parts of all streams, adds them to s and byID, and returns the number of their messages. A
// part covers one stream's offsets from p.First to p.Next-1.
func (r *Reader) countStreams(s *Summary, byID map[entry.QueueID]*Queue, progress func(uint64)) (read uint64, err error) {
	var previousEnd uint64 // the offset at which the previous part ended
	p, err := r.NextStreamPart()
	for ; p != nil; p, err = r.NextStreamPart() { // p is nil after the last part, and after an error.
		n, size := p.Messages(), uint64(len(p.Chunks))
		if q := byID[p.Queue]; q != nil {
			// A stream's part normally begins where its previous part ended. If not, retention removed messages
			// during the backup. A restore then drops the stream's earlier parts, so they don't count. At a stream's
			// first part, previousEnd belongs to another stream. That is harmless, because q's counts are still 0.
			if p.First != previousEnd {
				s.Messages -= q.Messages
				s.Bytes -= q.Bytes
				q.Messages, q.Bytes = 0, 0
				s.Gaps = s.Gaps.Without(q.Vhost, q.Name)
			}
			if p.IsGap() {
				s.Gaps = s.Gaps.With(GapOf(r.Topology.QueueByID(p.Queue), p))
			} else {
				s.Messages += n
				s.Bytes += size
				q.Messages += n
				q.Bytes += size
			}
		}
		previousEnd = p.Next
		read += n
		progress(read)
	}
	return read, err
}
