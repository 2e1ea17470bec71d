package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// This file sets aside the messages on which the SDK gives up by itself, unless their dead letters reach a queue.
//
// MirrorMQ decides that, and makes such a message pause in its queue. The consumer then holds nothing, so neither a lost
// connection nor a consumer timeout concerns the message. With other brokers the consumer leaves the message unacked,
// because a requeue would bring it back at once, and would count against the queue's delivery limit.

// The message count in the answer to giveUpRequest or retryRequest. Any other count says that the delivery is still unacked.
const (
	wasDeadLettered = 1
	wasSetAside     = 2
)

// deadLetterOrSetAside lets MirrorMQ end a delivery. It waits for the answer, which costs one round trip.
func (k *consumer) deadLetterOrSetAside(ctx context.Context, d *Delivery, cause error) {
	s := d.subscription
	arguments := Headers{
		"delivery-tag": int64(d.tag), "headers": k.lastReason(d, cause),
		"routing-key": d.routingKey, "message-headers": routingHeaders(d),
	}
	answer, err := s.declarePassive(ctx, giveUpRequest, arguments)
	if err != nil { // The subscription ends, and the broker delivers the message again.
		d.discardIfStale()
		return
	}
	switch answer.Messages {
	case wasDeadLettered:
		k.logLast(failsAndDies, []*Delivery{d}, cause)
		s.counts.rejected.Add(1)
	case wasSetAside:
		k.logLast(failsAndPauses, []*Delivery{d}, cause)
		s.counts.requeued.Add(1)
		s.followers.note(d, answer.Name, uint64(answer.Consumers))
	default:
		k.logLast(failsAndStays, []*Delivery{d}, cause)
		k.leaveUnacked(d)
		return
	}
	_ = d.settle(alreadySent) // The broker has the outcome, even if the connection is gone now.
}

// pausedHeader holds the attempts that a message had before its latest pause from RetryIn.
const pausedHeader = "x-attempts-before-pause"

// pauseInQueue lets MirrorMQ requeue a failed delivery with a pause. It returns false if the consumer still has the
// delivery. It waits for the answer, which costs one round trip.
func (d *Delivery) pauseInQueue(ctx context.Context, pause time.Duration) bool {
	s := d.subscription
	if s.noAck || !s.session.has(reasonsCapability) {
		return false
	}
	request := arguments{"delivery-tag": int64(d.tag), "headers": Headers{pausedHeader: int64(d.Attempt)}}
	request.addTime("pause", pause)
	answer, err := s.declarePassive(ctx, retryRequest, Headers(request))
	if err != nil { // The subscription ends, and the broker delivers the message again.
		d.discardIfStale()
		return true
	}
	if answer.Messages != wasSetAside {
		return false
	}
	s.counts.retried.Add(1)
	s.followers.note(d, answer.Name, uint64(answer.Consumers))
	_ = d.settle(alreadySent) // The broker has the outcome, even if the connection is gone now.
	return true
}

// cutPausedAttempts removes pausedHeader from a delivery, and returns its value. A dead letter or a copy may have the
// header too, but begins its attempts anew.
func cutPausedAttempts(d *amqp091.Delivery) int {
	n, has := d.Headers[pausedHeader].(int64)
	if !has {
		return 0
	}
	delete(d.Headers, pausedHeader)
	if !d.Redelivered {
		return 0
	}
	return int(min(max(n, 0), math.MaxInt32-1))
}

// routingHeaders returns the headers by which the broker may route a delivery's dead letter. It leaves out what the
// broker might refuse in a request. If the route needs such a header, the message is set aside.
func routingHeaders(d *Delivery) Headers {
	headers := maps.Clone(d.receivedHeaders())
	maps.DeleteFunc(headers, func(name string, value any) bool {
		switch value.(type) {
		case Headers, []any:
			return name != "CC"
		}
		return false
	})
	frame := d.subscription.session.conn.Config.FrameSize
	tooLarge := frame > 0 && frameOverhead+maxErrorText+valueSize(headers) > frame
	if tooLarge || checkTable("headers", headers) != nil {
		return Headers{}
	}
	return headers
}

// followers knows the deliveries that follow a message that is set aside, and have its order key. The queue holds the
// key's later messages back, but the consumer may have prefetched some. It must release those, so that they wait too.
// The type is safe for concurrent use.
type followers struct {
	mu struct {
		sync.RWMutex
		header string              // the queue's GroupHeader
		byKey  map[string]tagRange // Invariant: it has at most about one prefetch of keys.
	}
}

// tagRange holds the delivery tags above "after", up to and including "last".
type tagRange struct{ after, last uint64 }

// note records that a delivery is set aside, and that the next n deliveries were sent before the queue knew that.
func (f *followers) note(d *Delivery, header string, n uint64) {
	key, has := orderKey(d, header)
	if !has || n == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.byKey == nil {
		f.mu.header, f.mu.byKey = header, map[string]tagRange{}
	}
	maps.DeleteFunc(f.mu.byKey, func(_ string, tags tagRange) bool { return tags.last < d.tag })
	f.mu.byKey[key] = tagRange{d.tag, d.tag + n}
}

func (f *followers) has(d *Delivery) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	key, has := orderKey(d, f.mu.header)
	tags := f.mu.byKey[key]
	return has && tags.after < d.tag && d.tag <= tags.last
}

// orderKey returns a delivery's key. As in the broker, the number 17 and the text 17 are the same key.
func orderKey(d *Delivery, header string) (key string, has bool) {
	if header == "" {
		return "", false
	}
	switch value := d.receivedHeaders()[header].(type) {
	case nil:
		return "", false
	case []byte:
		return string(value), true
	default:
		return fmt.Sprint(value), true
	}
}

// releaseIfFollower gives a delivery back if it must wait for a message that is set aside, and reports whether it did.
func (d *Delivery) releaseIfFollower() bool {
	if !d.subscription.followers.has(d) {
		return false
	}
	_ = d.settle(release) // If this fails, the delivery is stale and the broker redelivers the message.
	return true
}

// leaveUnacked leaves a delivery unsettled until its subscription ends.
func (k *consumer) leaveUnacked(d *Delivery) {
	s := d.subscription
	if s.aside.Add(1) == int64(k.config.Prefetch) {
		signal(s.clogged)
	}
}

// renew lets further messages pass when those that are left unacked fill the prefetch. A consumer's prefetch can't change,
// so a new AMQP consumer replaces the old one, and the channel keeps the old one's deliveries. The old one has no
// credit left, so the order holds. It is cancelled second, because an auto-delete queue would otherwise end.
func (k *consumer) renew(ctx context.Context, s *subscription) {
	if k.config.Exclusive { // The broker would refuse a second consumer.
		k.loudLogger().Warn("the messages that are set aside fill the prefetch, so this exclusive consumer gets no more")
		return
	}
	old, tag := s.tag, k.config.Name+"-"+rand.Text()
	deliveries, err := within(ctx, func() (<-chan amqp091.Delivery, error) {
		s.calling.Lock()
		defer s.calling.Unlock()
		deliveries, err := s.channel.Consume(k.queue, tag, false, false, false, false, k.arguments())
		if err != nil {
			return nil, err
		}
		return deliveries, s.channel.Cancel(old, false)
	}, func(<-chan amqp091.Delivery) {})
	if err == nil { // After an error the subscription ends, because its channel is closed or ctx has ended.
		s.tag, s.deliveries = tag, deliveries
		s.aside.Store(0)
	}
}
