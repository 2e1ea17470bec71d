package pumps

import (
	"context"
	"errors"
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
)

// A clean-up decides that no link needs a queue at its upstream, or source, and then deletes it. Its broker may be
// paused in between, and the upstream knows none of our epochs. So the upstream holds a lock instead:
//
//	clean-up: take the lock, then read the current topology, then delete if no link needs the queue
//	link:     exist in the topology, then wait until the lock is free, then declare the queue
//
// Either the clean-up sees the link, or the link sees the lock. The lock is an exclusive queue, so it ends
// with the only connection on which the deletion could still arrive. No clock is involved.

const (
	// A link looks at the lock up to lockPolls times, before its attempt fails and shows errCleaningUp.
	lockPolls = 40
	lockPoll  = 50 * time.Millisecond
)

var errCleaningUp = errors.New("a removed link is still cleaning up this link's upstream queue")

// ErrLockRefused is returned when the upstream's permissions forbid the lock. Only an operator can change that.
var ErrLockRefused = errors.New("the upstream refuses the clean-up's lock")

// PurposeArgument marks the queues and exchanges that a link declares for its own use.
const PurposeArgument = "x-internal-purpose"

func cleanUpLock(queue string) string { return queue + " L" }

// LockForCleanUp takes the lock of an upstream queue, until the end is closed. If the upstream's permissions
// or limits forbid the lock, the clean-up fails, and the queue stays.
func LockForCleanUp(e *End, queue string) error {
	_, err := e.Channel.QueueDeclare(cleanUpLock(queue), false, false, true, false, amqp091.Table{PurposeArgument: "clean-up"})
	var refusal *amqp091.Error
	if errors.As(err, &refusal) && refusal.Code == amqp091.AccessRefused {
		return fmt.Errorf("%w: %w", ErrLockRefused, e.Explain(err))
	}
	return e.Explain(err)
}

// IsLockedForCleanUp reports whether another connection holds the lock of an upstream queue.
func IsLockedForCleanUp(e *End, queue string) (bool, error) {
	_, err := e.FindQueue(cleanUpLock(queue))
	if e.ReopenAfter(err, amqp091.AccessRefused) != nil {
		return false, nil // With these permissions, no clean-up can take the lock.
	}
	if e.ReopenAfter(err, amqp091.ResourceLocked) != nil {
		return true, nil
	}
	return false, err
}

// AwaitCleanUp returns nil once no clean-up holds the lock of an upstream queue.
func AwaitCleanUp(ctx context.Context, e *End, queue string) error {
	for range lockPolls {
		if isLocked, err := IsLockedForCleanUp(e, queue); !isLocked {
			return err
		}
		if err := base.Sleep(ctx, lockPoll); err != nil {
			return err
		}
	}
	return errCleaningUp
}
