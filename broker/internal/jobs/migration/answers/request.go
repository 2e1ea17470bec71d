package answers

import (
	"context"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

// maxReplies limits the reply inboxes of one vhost on one side. Beyond it, the inbox that was unused
// for the longest time is deleted.
const maxReplies = 2000

// reply records that requests have named a reply inbox. The record outlives a lost connection, so that
// the relay can declare the inbox again.
type reply struct {
	queue string // the requester's queue on the other side
	used  time.Time
}

// ReplyTo returns the reply_to for a message that passes from the queue "source" to the other side. toOld
// is the message's direction. If the result names a reply inbox, that inbox exists when ReplyTo returns.
//
// The value stays as it is if it names a bridged queue or no queue at all, and after a failure.
func (r *Relay) ReplyTo(toOld bool, source, replyTo string) string {
	if toOld {
		return r.replyAddress(r.here, source, replyTo)
	}
	return r.replyAddress(r.old, source, replyTo)
}

func (r *Relay) replyAddress(from *side, source, replyTo string) string {
	if pumps.IsHelper(replyTo) {
		return restore(from, replyTo)
	}
	if replyTo == "" || !r.needsInbox(from, source, replyTo) {
		return replyTo
	}
	to, name := r.opposite(from), inboxName(replyPrefix, replyTo)
	to.do(func(ctx context.Context) error {
		in, err := to.openReply(ctx, name, replyTo)
		if err == nil {
			replyTo = in.name
		}
		return err
	})
	return replyTo
}

// restore returns the original reply_to of a request that returns to its requester's side.
func restore(from *side, name string) string {
	if queue, ok := strings.CutPrefix(withoutNumber(name), replyPrefix+"."); ok {
		return queue
	}
	queue := name
	from.do(func(context.Context) error {
		if record := from.replies[withoutNumber(name)]; record != nil {
			queue = record.queue
		}
		return nil
	})
	return queue
}

// needsInbox reports whether a queue exists on the requester's side, and has no bridge.
func (r *Relay) needsInbox(from *side, source, queue string) bool {
	isHere, temporary := r.findHere(queue)
	switch {
	case from == r.here:
		return isHere && (temporary || !r.existsAtOld(source, queue))
	case isHere && !temporary:
		return false
	}
	return (isGenerated(queue) && r.here.hasReply(queue)) || r.existsAtOld(source, queue)
}

// existsAtOld asks the old broker only about a queue that the latest listing lacks.
func (r *Relay) existsAtOld(source, queue string) bool {
	exists := true
	if !r.oldCatalog.Load().hasQueue(queue) {
		r.old.do(func(ctx context.Context) (err error) {
			exists, err = r.old.mayHaveQueue(ctx, source, queue)
			return err
		})
	}
	return exists
}

// hasReply reports whether the side has a reply inbox for a queue of the other side.
func (s *side) hasReply(queue string) (has bool) {
	s.do(func(context.Context) error {
		has = s.replies[inboxName(replyPrefix, queue)] != nil
		return nil
	})
	return has
}

// isGone reports whether the requester of a reply inbox on the side s has certainly left. It does not ask
// the old broker, which would log an error for each requester.
func (r *Relay) isGone(s *side, record *reply) bool {
	if s == r.old {
		exists, _ := r.findHere(record.queue)
		return !exists
	}
	old := r.oldCatalog.Load()
	return old != nil && old.at.Sub(record.used) > r.config.idleTime() && !old.hasQueue(record.queue) && !isDirectReply(record.queue)
}

// alignReplies deletes a side's reply inboxes whose requesters are gone. It also declares those again
// that disappeared with a connection.
func (r *Relay) alignReplies(s *side) {
	gone, lost := map[string]time.Time{}, map[string]string{}
	s.do(func(context.Context) error {
		for name, record := range s.replies {
			if time.Since(record.used) > r.config.idleTime() && r.isGone(s, record) {
				gone[name] = record.used
			} else if s.inbox(name) == nil {
				lost[name] = record.queue
			}
		}
		return nil
	})
	for name, used := range gone {
		s.do(func(ctx context.Context) error { return s.closeReply(ctx, name, used) })
	}
	for name, queue := range lost {
		s.do(func(ctx context.Context) (err error) {
			if s.replies[name] != nil {
				_, err = s.declareInbox(ctx, name, queue)
			}
			return err
		})
	}
}

// openReply makes sure that a reply inbox exists. REQUIRES: called in a job.
func (s *side) openReply(ctx context.Context, name, queue string) (*inbox, error) {
	if s.replies[name] == nil && len(s.replies) >= maxReplies {
		oldest, used := "", time.Now()
		for name, record := range s.replies {
			if !record.used.After(used) {
				oldest, used = name, record.used
			}
		}
		if err := s.closeReply(ctx, oldest, used); err != nil {
			return nil, err
		}
	}
	in, err := s.declareInbox(ctx, name, queue)
	if err == nil {
		s.replies[name] = &reply{queue: queue, used: time.Now()}
	}
	return in, err
}

// closeReply deletes a reply inbox, unless a request has named it after the given time.
// REQUIRES: called in a job.
func (s *side) closeReply(ctx context.Context, name string, used time.Time) error {
	if record := s.replies[name]; record == nil || record.used.After(used) {
		return nil
	}
	delete(s.replies, name)
	return s.deleteInbox(ctx, name)
}
