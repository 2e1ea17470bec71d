package testcluster

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	movedQueue = "moved-by-the-release"
	// movedQueue has so many messages of each kind. Their bodies are their numbers, and the unacked ones come first.
	heldMessages, delayedMessages = 3, 500
)

// fillMoved gives movedQueue unacked, ready and delayed messages. A client of the given broker holds the unacked ones.
func (r *run) fillMoved(b *Broker, ready int) (messages int) {
	r.t.Helper()
	messages = heldMessages + ready + delayedMessages
	r.must(r.withChannel(b, func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare(movedQueue, true, false, false, false, nil)
		var confirms []*amqp091.DeferredConfirmation
		for i := 0; i < messages && err == nil; i++ {
			m := amqp091.Publishing{Body: fmt.Append(nil, i), DeliveryMode: amqp091.Persistent}
			if i >= messages-delayedMessages {
				m.Headers = amqp091.Table{"x-delay": time.Hour.Milliseconds()}
			}
			var confirm *amqp091.DeferredConfirmation
			confirm, err = ch.PublishWithDeferredConfirm("", movedQueue, true, false, m)
			confirms = append(confirms, confirm)
		}
		if err == nil && slices.ContainsFunc(confirms, func(c *amqp091.DeferredConfirmation) bool { return !c.Wait() }) {
			err = fmt.Errorf("a publish to %s is not confirmed", movedQueue)
		}
		return err
	}))
	holder, err := amqp091.Dial(b.URL())
	r.must(err)
	r.t.Cleanup(func() { holder.Close() })
	ch, err := holder.Channel()
	r.must(err)
	for range heldMessages {
		_, _, err := ch.Get(movedQueue, false)
		r.must(err)
	}
	return messages
}

// expectOldMoveWhole moves the queue again, which must wait for the end of the release's move. It then expects each
// message once, and the ready ones in their order.
func (r *run) expectOldMoveWhole(b *Broker, messages int) {
	r.t.Helper()
	r.moveQueue(b, movedQueue)
	var released apitypes.DelaysEnded
	r.must(b.api().Call(r.ctx, http.MethodPost, "/api/queues/%2F/"+movedQueue+"/delayed/release", apitypes.DelayedRequest{All: true}, &released))
	q, err := b.queue(r.ctx, movedQueue)
	r.must(err)
	if released.Messages != delayedMessages || q.Messages != messages {
		r.fail(fmt.Errorf(systemtest.BrokenPromise+"%s has %d messages, of which %d were delayed, want %d and %d",
			movedQueue, q.Messages, released.Messages, messages, delayedMessages))
	}
	r.must(r.withChannel(b, func(ch *amqp091.Channel) error {
		deliveries, err := ch.Consume(movedQueue, "", true, false, false, false, nil)
		for i := 0; i < messages && err == nil; i++ {
			select {
			case d := <-deliveries:
				if string(d.Body) != fmt.Sprint(i) {
					err = fmt.Errorf(systemtest.BrokenPromise+"%s delivers message %q, want %d", movedQueue, d.Body, i)
				}
			case <-time.After(wait.Patience):
				err = fmt.Errorf(systemtest.BrokenPromise+"%s lacks message %d", movedQueue, i)
			}
		}
		return err
	}))
}

// All brokers are killed while the release copies a queue's messages, and come back with this build.
func TestAMoveOfTheReleaseEndsAfterAnUpgradeAtOnce(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: needs a release (make suite NAME=moves)")
	}
	r := startConfig(t, Config{Binary: BuildRelease(t, *released), Dir: directory(t), Brokers: 3, Args: []string{"--groups", "2", "--copies", "3"}})
	b := r.cluster.Brokers
	messages := r.fillMoved(b[2], 200_000)
	q, err := b[0].queue(r.ctx, movedQueue)
	r.must(err)
	var request sync.WaitGroup
	request.Go(func() { // The kill ends this request.
		_ = b[0].post(r.ctx, "/api/cluster/move", apitypes.Relocation{Vhost: "/", Queue: movedQueue, Group: q.Group%2 + 1})
	})
	r.until("the move has begun", func() bool { return r.describe(b[0]).QueuesRelocating > 0 })
	r.cluster.Kill(b...)
	request.Wait()
	for _, one := range b {
		one.Upgrade(systemtest.Binary(t))
	}
	r.must(r.cluster.Restart(r.ctx, b...))
	r.expectOldMoveWhole(b[0], messages)
}
