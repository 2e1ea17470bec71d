package testcluster

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	halfMoved = "half-moved"
	// halfMoved has so many messages of each kind. Their bodies are their numbers, and the unacked ones come first.
	heldMessages, delayedMessages = 3, 500
)

// beginOldMove lets the release move a queue with unacked, ready and delayed messages. It returns when the queue's
// clients use the new group. A client of the given broker holds the unacked messages, which so stay in the old group.
func (r *run) beginOldMove(b *Broker, ready int) (messages int) {
	r.t.Helper()
	messages = heldMessages + ready + delayedMessages
	r.must(r.withChannel(b, func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare(halfMoved, true, false, false, false, nil)
		var confirms []*amqp091.DeferredConfirmation
		for i := 0; i < messages && err == nil; i++ {
			m := amqp091.Publishing{Body: fmt.Append(nil, i), DeliveryMode: amqp091.Persistent}
			if i >= messages-delayedMessages {
				m.Headers = amqp091.Table{"x-delay": time.Hour.Milliseconds()}
			}
			var confirm *amqp091.DeferredConfirmation
			confirm, err = ch.PublishWithDeferredConfirm("", halfMoved, true, false, m)
			confirms = append(confirms, confirm)
		}
		if err == nil && slices.ContainsFunc(confirms, func(c *amqp091.DeferredConfirmation) bool { return !c.Wait() }) {
			err = fmt.Errorf("a publish to %s is not confirmed", halfMoved)
		}
		return err
	}))
	holder, err := amqp091.Dial(b.URL())
	r.must(err)
	r.t.Cleanup(func() { holder.Close() })
	ch, err := holder.Channel()
	r.must(err)
	for range heldMessages {
		_, _, err := ch.Get(halfMoved, false)
		r.must(err)
	}
	r.moveQueue(b, halfMoved)
	return messages
}

// expectOldMoveWhole moves the queue back, which must wait for the end of the release's move. It then expects each
// message once, and the ready ones in their order.
func (r *run) expectOldMoveWhole(b *Broker, messages int) {
	r.t.Helper()
	r.moveQueue(b, halfMoved)
	var released apitypes.DelaysEnded
	r.must(b.api().Call(r.ctx, http.MethodPost, "/api/queues/%2F/"+halfMoved+"/delayed/release", apitypes.DelayedRequest{All: true}, &released))
	q, err := b.queue(r.ctx, halfMoved)
	r.must(err)
	if released.Messages != delayedMessages || q.Messages != messages {
		r.fail(fmt.Errorf(systemtest.BrokenPromise+"%s has %d messages, of which %d were delayed, want %d and %d",
			halfMoved, q.Messages, released.Messages, messages, delayedMessages))
	}
	r.must(r.withChannel(b, func(ch *amqp091.Channel) error {
		deliveries, err := ch.Consume(halfMoved, "", true, false, false, false, nil)
		for i := 0; i < messages && err == nil; i++ {
			select {
			case d := <-deliveries:
				if string(d.Body) != fmt.Sprint(i) {
					err = fmt.Errorf(systemtest.BrokenPromise+"%s delivers message %q, want %d", halfMoved, d.Body, i)
				}
			case <-time.After(wait.Patience):
				err = fmt.Errorf(systemtest.BrokenPromise+"%s lacks message %d", halfMoved, i)
			}
		}
		return err
	}))
}

// moveInMixedCluster asks a broker to move a queue, while brokers of two releases are members. Below
// topology.MoveLevel, the request must be refused, whichever release gets it.
func (r *run) moveInMixedCluster(b *Broker, name string) {
	r.t.Helper()
	if r.formatLevel(b) >= topology.MoveLevel {
		r.moveQueue(b, name)
		return
	}
	before, err := b.queue(r.ctx, name)
	r.must(err)
	reasons := []string{"once all brokers run this release", "in flight"} // The second is the old release's.
	wait.Until(r.t, b.Name+" to refuse the move of "+name, func() error {
		status, answer, err := b.api().Send(r.ctx, http.MethodPost, "/api/cluster/move", apitypes.Relocation{Vhost: "/", Queue: name, Group: before.Group%2 + 1})
		if err == nil && status < http.StatusMultipleChoices {
			r.fail(fmt.Errorf("%s has moved %s, although an old broker is a member", b.Name, name))
		}
		if !slices.ContainsFunc(reasons, func(reason string) bool { return strings.Contains(answer, reason) }) {
			return fmt.Errorf("got %d %s (%v)", status, answer, err)
		}
		return nil
	})
}

// All brokers are killed while the release copies a queue's messages, and come back with this build.
func TestAMoveOfTheReleaseEndsAfterAnUpgradeAtOnce(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: needs a release (make suite NAME=moves)")
	}
	r := startConfig(t, Config{Binary: BuildRelease(t, *released), Dir: directory(t), Brokers: 3, Args: []string{"--groups", "2", "--copies", "3"}})
	b := r.cluster.Brokers
	messages := r.beginOldMove(b[2], 200_000)
	r.cluster.Kill(b...)
	for _, one := range b {
		one.Upgrade(systemtest.Binary(t))
	}
	r.must(r.cluster.Restart(r.ctx, b...))
	r.expectOldMoveWhole(b[0], messages)
}
