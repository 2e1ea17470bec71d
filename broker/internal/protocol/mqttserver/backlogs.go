package mqttserver

import (
	"cmp"
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/backlogs"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// The messages that wait for a clean session are its backlog. Package backlogs says how long it may keep them.

var errFurthestBehind = mqtt.Errorf(mqtt.QuotaExceeded,
	"the broker is low on memory, and the client is furthest behind: a persistent session can hold more messages")

// Backlogs is the backlogs.Source of the clean sessions. O(waiting messages).
func (s *Server) Backlogs(context.Context) (survey backlogs.Survey) {
	type behind struct {
		*sender
		bytes int
	}
	var all []behind
	for _, c := range s.clients() {
		if bytes := c.sender.backlog(); bytes > 0 {
			all = append(all, behind{&c.sender, bytes})
		}
	}
	slices.SortFunc(all, func(a, b behind) int { return cmp.Compare(a.bytes, b.bytes) })
	claimed := map[*message]bool{}
	for _, b := range all {
		survey.Backlogs = append(survey.Backlogs, backlogs.Backlog{Bytes: int64(b.bytes), Frees: b.claim(claimed), End: b.endAsSlow})
	}
	return survey
}

// backlog returns the size of the waiting messages from the hub.
func (s *sender) backlog() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return 0
	}
	return s.mu.bytes - s.mu.queued - s.mu.retainedBytes
}

// claim returns the memory of the backlog, without the messages that another sender has claimed. It claims the others.
func (s *sender) claim(claimed map[*message]bool) (bytes int64) {
	const entrySize = outgoingSize / 2 // The other half belongs to the message, which senders share.
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.mu.waiting {
		o := &s.mu.waiting[i]
		switch {
		case o.from.ch != nil || o.isFromRetained:
		case claimed[o.message]:
			bytes += entrySize
		default:
			claimed[o.message] = true
			bytes += int64(o.size)
		}
	}
	return bytes
}

// endAsSlow drops the backlog at once, because a connection whose client doesn't read takes seconds to end.
func (s *sender) endAsSlow() (isFreed bool) {
	s.close(figures.MQTTSlow)
	s.conn.fail(errFurthestBehind)
	return true
}
