package bench

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// pattern is one way in which ordinary programs use a broker.
type pattern struct {
	// key names the pattern in history files, and name labels its row.
	key, name string
	// prepare runs once, unless it is nil. step is repeated and counted. Messages that the steps
	// leave in the queue are verified afterwards.
	prepare, step func(*application) error
	// alsoQuorum gives the pattern a second row, on a quorum queue. RabbitMQ's classic queues neither
	// sync nor copy a message, so only that row compares equal promises.
	alsoQuorum bool
	// queueType is the x-queue-type argument. patternsOn sets it.
	queueType string
}

var patterns = []pattern{
	{key: "publish", name: "publish, and wait for the consumer", prepare: consuming, step: publishAndReceive, alsoQuorum: true},
	{key: "direct_reply", name: "request and direct reply", prepare: awaitingReplies, step: askDirectly, alsoQuorum: true},
	{key: "redeclare", name: "declare before each publish", step: declareAndPublish, alsoQuorum: true},
	{key: "requeue", name: "reject with requeue, and receive again", prepare: consuming, step: requeue, alsoQuorum: true},
	{key: "get_empty", name: "basic.get on an empty queue", step: getNothing},
	{key: "passive", name: "passive declare", prepare: holdingOne, step: declarePassively},
	{key: "transaction", name: "a transaction for each message", prepare: transacting, step: publishAndCommit, alsoQuorum: true},
	{key: "confirm", name: "publish, and wait for the confirm", prepare: confirming, step: publishConfirmed, alsoQuorum: true},
	{key: "connection", name: "a connection for each message", prepare: consuming, step: publishOnNewConnection},
	{key: "channel", name: "a channel for each message", prepare: consuming, step: publishOnNewChannel},
	{key: "reply_queue", name: "a reply queue for each request", prepare: consuming, step: askWithNewQueue},
	{key: "prefetch_1", name: "a worker with a prefetch of 1", prepare: working(1), step: fromBacklog(100, (*application).receive)},
	{key: "prefetch_10", name: "a worker with a prefetch of 10", prepare: working(10), step: fromBacklog(1000, (*application).receive)},
	{key: "poll", name: "poll waiting messages with basic.get", prepare: confirming, step: fromBacklog(100, poll)},
	{key: "publish_get", name: "publish, and poll with basic.get", step: publishAndPoll},
	{key: "exclusive_queue", name: "a short-lived exclusive queue", step: useExclusiveQueue},
	{key: "durable_queue", name: "a short-lived durable queue", step: useDurableQueue, alsoQuorum: true},
}

// patternsOn returns the rows of a run: all patterns on the given type of queue, and then the second
// rows on quorum queues.
func patternsOn(queueType string) []pattern {
	var first, second []pattern
	for _, p := range patterns {
		p.queueType = queueType
		first = append(first, p)
		if p.alsoQuorum && queueType != "quorum" {
			p.key, p.name, p.queueType = "quorum_"+p.key, "quorum: "+p.name, "quorum"
			second = append(second, p)
		}
	}
	return append(first, second...)
}

// chosenPatterns returns the rows that OnlyPatterns names.
func (s *Scenario) chosenPatterns() (chosen []pattern, err error) {
	all := patternsOn(s.QueueType)
	if s.OnlyPatterns == "" {
		return all, nil
	}
	var keys []string
	for _, p := range all {
		keys = append(keys, p.key)
	}
	for key := range strings.SplitSeq(s.OnlyPatterns, ",") {
		at := slices.Index(keys, key)
		if at < 0 {
			return nil, fmt.Errorf("bench: --patterns: %q is unknown: use %s", key, strings.Join(keys, ", "))
		}
		chosen = append(chosen, all[at])
	}
	return chosen, nil
}

func consuming(a *application) error   { return a.consume(0) }
func confirming(a *application) error  { return a.sender.Confirm(false) }
func transacting(a *application) error { return a.sender.Tx() }
func holdingOne(a *application) error  { return errors.Join(confirming(a), a.fill(1)) }

func working(prefetch int) func(*application) error {
	return func(a *application) error { return errors.Join(confirming(a), a.consume(prefetch)) }
}

func publishAndReceive(a *application) error {
	return errors.Join(a.publish(a.sender, a.queue), a.receive())
}
func publishAndCommit(a *application) error {
	return errors.Join(a.publish(a.sender, a.queue), a.sender.TxCommit())
}
func publishAndPoll(a *application) error   { return errors.Join(a.publish(a.sender, a.queue), poll(a)) }
func publishConfirmed(a *application) error { return a.fill(1) }
func poll(a *application) error             { return a.get(a.queue) }

func declareAndPublish(a *application) error {
	_, err := a.sender.QueueDeclare(a.queue, true, false, false, false, a.arguments)
	return errors.Join(err, a.publish(a.sender, a.queue))
}

func declarePassively(a *application) error {
	q, err := a.sender.QueueDeclarePassive(a.queue, true, false, false, false, nil)
	if err == nil && (q.Messages != 1 || q.Consumers != 0) {
		return wrongAnswer(fmt.Sprintf("the queue has %d messages and %d consumers, want 1 and 0", q.Messages, q.Consumers))
	}
	return err
}

func getNothing(a *application) error {
	_, found, err := a.sender.Get(a.queue, false)
	if found {
		return wrongAnswer("an empty queue returned a message")
	}
	return err
}

// requeuesPerMessage stays below the default delivery limit of quorum queues, which is 20.
const requeuesPerMessage = 15

// requeue rejects a message and waits for its next delivery.
func requeue(a *application) (err error) {
	if a.requeues == 0 {
		err := a.aside(func() error {
			published := a.publish(a.sender, a.queue)
			a.held, err = next(a.deliveries)
			return errors.Join(published, err)
		})
		if err != nil {
			return err
		}
	}
	if err := a.held.Reject(true); err != nil {
		return err
	}
	if a.held, err = next(a.deliveries); err != nil {
		return err
	}
	if !a.held.Redelivered {
		return wrongAnswer("a rejected message came again without the redelivered flag")
	}
	a.received = a.sent - 1 // The same message is due again.
	if a.requeues = (a.requeues + 1) % requeuesPerMessage; a.requeues == 0 {
		return errors.Join(a.verify(a.held), a.held.Ack(false))
	}
	return a.verify(a.held)
}

// The next two steps wait for the consumer, because AMQP keeps the order only within a channel.

func publishOnNewConnection(a *application) error {
	conn, ch, err := a.dial()
	if err != nil {
		return err
	}
	return errors.Join(a.publish(ch, a.queue), ch.Close(), conn.Close(), a.receive())
}

func publishOnNewChannel(a *application) error {
	ch, err := a.senderConn.Channel()
	if err != nil {
		return err
	}
	return errors.Join(a.publish(ch, a.queue), ch.Close(), a.receive())
}

const directReplyTo = "amq.rabbitmq.reply-to"

func awaitingReplies(a *application) (err error) {
	a.replies, err = a.sender.Consume(directReplyTo, "", true, false, false, false, nil)
	return errors.Join(err, consuming(a))
}

func askDirectly(a *application) error { return a.ask(directReplyTo, a.replies) }

func askWithNewQueue(a *application) error {
	q, err := a.sender.QueueDeclare("", false, true, true, false, nil)
	if err != nil {
		return err
	}
	replies, err := a.sender.Consume(q.Name, q.Name, true, false, false, false, nil)
	if err != nil {
		return err
	}
	return errors.Join(a.ask(q.Name, replies), a.sender.Cancel(q.Name, false)) // The cancel deletes the queue.
}

// fromBacklog returns a step that takes one waiting message. If none waits, the step first publishes
// the given number, which is not measured.
func fromBacklog(messages int, take func(*application) error) func(*application) error {
	return func(a *application) error {
		if a.received == a.sent {
			if err := a.aside(func() error { return a.fill(messages) }); err != nil {
				return err
			}
		}
		return take(a)
	}
}

func useExclusiveQueue(a *application) error {
	q, err := a.sender.QueueDeclare("", false, false, true, false, nil)
	return useOnce(a, q, err)
}

func useDurableQueue(a *application) error {
	q, err := a.sender.QueueDeclare(fmt.Sprint(a.queue, "-", a.sent), true, false, false, false, a.arguments)
	return useOnce(a, q, err)
}

// useOnce takes the results of a declare. It passes one message through the queue, and deletes the
// queue.
func useOnce(a *application, q amqp091.Queue, declaring error) error {
	if declaring != nil {
		return declaring
	}
	used := errors.Join(a.publish(a.sender, q.Name), a.get(q.Name))
	_, err := a.sender.QueueDelete(q.Name, false, false, false)
	return errors.Join(used, err)
}
