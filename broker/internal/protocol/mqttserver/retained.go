package mqttserver

import (
	"iter"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// A filter may match all retained messages, and many clients may subscribe at once. So a long list of matches takes
// only one entry among a sender's waiting messages. The sender takes a few at a time from it, as the client reads
// them.

const (
	// longList is the number of retained messages up to which each gets its own entry among the waiting messages. A
	// longer list gets one entry for all.
	longList = 16
	// A client is disconnected if the entries of its waiting retained messages exceed maxRetainedWaiting bytes. A long
	// list counts as at most maxCounted messages, so that no single list exceeds the limit, however long it is.
	maxRetainedWaiting, maxCounted = 32 << 20, 256
	// listStep is how many messages a sender takes from a long list at a time.
	listStep = 64
)

var errManyRetained = mqtt.Errorf(mqtt.QuotaExceeded, "more than %d retained messages wait for the client", maxRetainedWaiting/outgoingSize)

// retainedList is the part of a long list that the sender has not taken yet. The sender's mutex guards it.
type retainedList struct {
	all  iter.Seq[outgoing]
	next func() (outgoing, bool) // next and stop come from iter.Pull(all); nil until the first takeStep
	stop func()
}

// appendRetained appends the messages that are retained for a subscription now.
func (c *connection) appendRetained(list []outgoing, s *subscription) []outgoing {
	var snapshot iter.Seq[*mqttstate.Retained]
	c.server.Store.View(func(t *topology.State) {
		snapshot = t.MQTT().Of(c.vhost).Retained(t.MQTT().RetainedForm().Key(s.topics))
	})
	counted := 0
	for range snapshot {
		counted++
		if counted == maxCounted {
			break
		}
	}
	all := copiesFor(s, snapshot)
	if counted <= longList {
		return slices.AppendSeq(list, all)
	}
	return append(list, outgoing{retained: &retainedList{all: all}, isFromRetained: true, qos: s.Options.QoS(), size: counted * outgoingSize})
}

// copiesFor yields what a subscription gets of some retained messages.
func copiesFor(s *subscription, retained iter.Seq[*mqttstate.Retained]) iter.Seq[outgoing] {
	matched := []*subscription{s}
	return func(yield func(outgoing) bool) {
		for r := range retained {
			m := parseMessage(r.Message)
			if m == nil {
				continue
			}
			// The session's queue may deliver the same message too. If the retained copy kept its uid, the sender
			// would take the queue's copy for a redelivery, and drop it.
			m.uid = 0
			m.born = r.Expires - 1000*int64(m.lifetime) // A restore converts only r.Expires to this cluster's time.
			o, wanted := outgoingFor(m, matched)
			o.isFromRetained = true
			o.retain = true
			o.size = outgoingSize // Count only the entry's overhead, because the topology holds the payload anyway.
			if wanted && !yield(o) {
				return
			}
		}
	}
}

// sizeOf returns the sum of the messages' sizes.
func sizeOf(list []outgoing) (size int) {
	for i := range list {
		size += list[i].size
	}
	return size
}

// takeStep moves up to listStep messages out of a long list, into the waiting messages just before the list's entry.
// It removes that entry once the list is empty. REQUIRES: the sender's mutex is held, and the list's entry is
// s.mu.waiting[s.mu.admitted], the next one to enter the window.
func (s *sender) takeStep(l *retainedList) {
	if l.next == nil {
		l.next, l.stop = iter.Pull(l.all)
	}
	step := make([]outgoing, 0, listStep)
	// The step replaces waiting[admitted:end]. That range is empty, unless the list's entry must go.
	end := s.mu.admitted
	for len(step) < listStep {
		o, more := l.next()
		if !more {
			s.uncount(&s.mu.waiting[end])
			end++
			break
		}
		step = append(step, o)
	}
	s.mu.waiting = slices.Replace(s.mu.waiting, s.mu.admitted, end, step...)
	s.countRetained(step)
}

// countRetained adds retained messages to the waiting bytes. REQUIRES: the sender's mutex is held.
func (s *sender) countRetained(list []outgoing) {
	size := sizeOf(list)
	s.mu.bytes += size
	s.mu.retainedBytes += size
}

// abandon frees a list that the client won't get. The list may be nil.
func (l *retainedList) abandon() {
	if l != nil && l.stop != nil {
		l.stop()
	}
}
