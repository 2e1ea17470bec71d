package answers

import (
	"context"
	"errors"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	// maxReplies limits the reply inboxes of one vhost on one side. Beyond it, the inbox that was unused
	// for the longest time is deleted.
	maxReplies = 2000
	// maxProbes limits the remembered results of passive declares.
	maxProbes = 10_000
)

// reply records that requests have named a reply inbox. The record outlives a lost connection, so that
// the relay can declare the inbox again.
type reply struct {
	queue   string // the requester's queue on the other side
	used    time.Time
	checked time.Time // when the requester's queue was last known to exist
}

// probe is the result of a passive declare.
type probe struct {
	exists bool
	at     time.Time
}

// ReplyTo returns the reply_to for a message that passes to the other side. toOld is the message's
// direction. If the result names a reply inbox, that inbox exists when ReplyTo returns.
//
// The value stays as it is if it names a bridged queue or no queue at all, and after a failure.
func (r *Relay) ReplyTo(toOld bool, replyTo string) string {
	if toOld {
		return r.replyAddress(r.here, replyTo)
	}
	return r.replyAddress(r.old, replyTo)
}

func (r *Relay) replyAddress(from *side, replyTo string) string {
	if isHelper(replyTo) {
		return restore(from, replyTo)
	}
	if replyTo == "" || !r.needsInbox(from, replyTo) {
		return replyTo
	}
	to, name := r.opposite(from), inboxName(replyPrefix, replyTo)
	if to.do(func(ctx context.Context) error { return to.openReply(ctx, name, replyTo) }) {
		return name
	}
	return replyTo
}

// restore returns the original reply_to of a request that returns to its requester's side.
func restore(from *side, name string) string {
	if queue, ok := strings.CutPrefix(name, replyPrefix+"."); ok {
		return queue
	}
	queue := name
	from.do(func(context.Context) error {
		if record := from.replies[name]; record != nil {
			queue = record.queue
		}
		return nil
	})
	return queue
}

// needsInbox reports whether a queue exists on the requester's side, and has no bridge.
func (r *Relay) needsInbox(from *side, queue string) bool {
	isHere, temporary := r.findHere(queue)
	switch {
	case from == r.here:
		return isHere && (temporary || !r.existsAtOld(queue))
	case isHere && !temporary:
		return false
	}
	// A generated name needs no passive declare, for which RabbitMQ would log an error.
	return isGenerated(queue) || r.existsAtOld(queue)
}

// existsAtOld asks the old broker only about a queue that the latest listing lacks. In doubt it returns true.
func (r *Relay) existsAtOld(queue string) bool {
	exists := true
	if !r.oldCatalog.Load().hasQueue(queue) {
		r.old.do(func(ctx context.Context) (err error) {
			exists, err = r.old.hasQueue(ctx, queue)
			return err
		})
	}
	return exists
}

// alignReplies deletes a side's reply inboxes whose requesters are gone. It also declares those again
// that disappeared with a connection.
func (r *Relay) alignReplies(s *side) {
	due, lost := map[string]reply{}, map[string]string{}
	s.do(func(context.Context) error {
		for name, record := range s.replies {
			if time.Since(record.checked) > r.config.idleTime() {
				record.checked = time.Now()
				due[name] = *record
			}
			if s.inbox(name) == nil {
				lost[name] = record.queue
			}
		}
		return nil
	})
	for name, record := range due {
		exists, _ := r.findHere(record.queue)
		if s == r.here {
			exists = r.existsAtOld(record.queue)
		}
		if !exists {
			s.do(func(ctx context.Context) error { return s.closeReply(ctx, name, record.used) })
		}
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
func (s *side) openReply(ctx context.Context, name, queue string) error {
	if s.replies[name] == nil && len(s.replies) >= maxReplies {
		oldest, used := "", time.Now()
		for name, record := range s.replies {
			if !record.used.After(used) {
				oldest, used = name, record.used
			}
		}
		if err := s.closeReply(ctx, oldest, used); err != nil {
			return err
		}
	}
	if _, err := s.declareInbox(ctx, name, queue); err != nil {
		return err
	}
	now := time.Now()
	s.replies[name] = &reply{queue: queue, used: now, checked: now}
	return nil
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

// hasQueue declares a queue passively. It remembers the result, because some libraries put a name without
// a queue into every message. After an error it returns true. REQUIRES: called in a job.
func (s *side) hasQueue(ctx context.Context, queue string) (bool, error) {
	if known, ok := s.probes[queue]; ok && time.Since(known.at) < s.config.idleTime() {
		return known.exists, nil
	}
	err := s.call(ctx, func(c *connection) error {
		return c.declare(func(ch *amqp.Channel) error {
			_, err := ch.QueueDeclarePassive(queue, false, false, false, false, nil)
			return err
		})
	})
	var refusal *amqp.Error
	if err != nil && (!errors.As(err, &refusal) || !refusal.Server || !refusal.Recover) {
		return true, err
	}
	if len(s.probes) >= maxProbes {
		clear(s.probes)
	}
	exists := err == nil || refusal.Code != amqp.NotFound // Another client's exclusive queue is locked.
	s.probes[queue] = probe{exists, time.Now()}
	return exists, nil
}
