package bridge

import (
	"context"
	"fmt"
	"math"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	machine "github.com/mirrormq/mirrormq/queue"
)

// This file keeps a bridge from pushing messages out of a queue with a length limit.
//
//	to this cluster, on demand   The queue takes each message, even beyond its limit. The worker stops as soon as
//	                             no consumer waits. A refusal would leave a waiting consumer idle.
//	to this cluster, in a drain  A full queue refuses the message, and the pump tries again.
//	to the old broker            That broker can't be asked to refuse. So the worker counts the queue there, and passes
//	                             as many messages as fit. It takes the limits for the same on both sides.

// limitRule returns the rule for a worker's messages to this cluster.
func (c *Config) limitRule(onDemand bool) (rule machine.LimitRule) {
	var level uint64
	c.Attempt.Config.Metadata.View(func(s *topology.State) { level = s.FormatLevel() })
	switch {
	case level < topology.LimitRuleLevel:
		return machine.OverflowAsSet
	case onDemand:
		return machine.ExceedIfFull
	}
	return machine.RefuseIfFull
}

// awaitsUpgrade returns why no message may come to a queue of this cluster yet, or "".
func (c *Config) awaitsUpgrade(limits machine.Settings) string {
	if !limits.DropsHead() || c.limitRule(false) != machine.OverflowAsSet {
		return ""
	}
	return fmt.Sprintf("the queue has %s, and could drop messages below format level %d: %s",
		queueargs.DescribeLimits(limits), topology.LimitRuleLevel, topology.LevelAdvice)
}

func isLimited(s machine.Settings) bool { return s.LimitsLength || s.LimitsBytes || s.ExpiresAtOnce() }

// isFull reports whether a worker waits for room at its destination. The argument is its pump's status.
// REQUIRES: the queue's mutex is held.
func (w *worker) isFull(reason string) bool {
	return w.awaitsRoom || (strings.HasPrefix(reason, pumps.Refusal) && isLimited(w.queue.mu.limits))
}

// describeFull returns the problem of a queue whose destination is full.
func describeFull(s *Status, to direction, limits machine.Settings) string {
	side, left, advice := "in this cluster", s.Old.Ready, "consume from it there, or raise its limit"
	if to == toOld {
		side, left, advice = "at the old broker", s.Here.Ready, advice+" on both sides"
	}
	return fmt.Sprintf("it has no room %s (%s), so %s must wait on the other side: %s",
		side, queueargs.DescribeLimits(limits), base.Plural(uint64(left+s.InFlight), "message"), advice)
}

// pumpIntoRoom passes the messages for which the old broker's queue has room, or waits briefly if it has none.
func (w *worker) pumpIntoRoom(ctx, working context.Context, s *session, pump *pumps.Pump) error {
	var limits machine.Settings
	w.queue.locked(func() { limits = w.queue.mu.limits })
	if !needsRoom(limits) {
		w.queue.locked(func() { w.awaitsRoom = false })
		pump.Limit = 0
		return w.pump(ctx, pump, working.Done())
	}
	there, err := countReady(s.old.end, w.queue.name)
	if err != nil {
		return err
	}
	here, err := countReady(pump.From, w.queue.name)
	if err != nil {
		return err
	}
	room := roomAtOld(limits, there, here)
	w.queue.locked(func() { w.awaitsRoom = room == 0 && here > 0 })
	if room == 0 {
		_ = base.Sleep(working, s.config.Poll/10) // The caller sees that the worker was halted.
		return nil
	}
	pump.Limit = room
	return w.pump(ctx, pump, working.Done())
}

// needsRoom reports whether a full queue would drop or dead-letter a message. A queue with a max-length of 0 never has
// room, and is meant to deliver a message at once or never.
func needsRoom(s machine.Settings) bool {
	holdsNone := s.LimitsLength && s.MaxLength == 0
	return (s.LimitsLength || s.LimitsBytes) && s.Overflow != machine.RejectPublish && !holdsNone
}

// roomAtOld returns how many messages fit into the old broker's queue, given the ready messages of both sides. A count
// says nothing of bytes. But the messages that fit into the queue here also fit into an empty one there.
func roomAtOld(limits machine.Settings, there, here int) int {
	room := math.MaxInt
	if limits.LimitsLength {
		room = max(int(min(limits.MaxLength, math.MaxInt32))-there, 0)
	}
	if limits.LimitsBytes && there > 0 {
		return 0
	}
	if limits.LimitsBytes {
		return min(room, max(here, 1))
	}
	return room
}

func countReady(e *pumps.End, queue string) (ready int, err error) {
	err = onChannel(e, func(ch *amqp091.Channel) error {
		q, err := ch.QueueDeclarePassive(queue, false, false, false, false, nil)
		ready = q.Messages
		return err
	})
	return ready, err
}
