package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// siteLedger records what the active site has told its clients, and when. The usual ledger can't judge a promotion,
// which takes confirms and acks back.
type siteLedger struct {
	mu      sync.Mutex
	records []siteRecord // by number
	longest time.Duration
}

type siteRecord struct {
	queue                 string
	sent, confirmed       time.Time
	wasDelivered, isAcked bool
}

func (l *siteLedger) add(queue string) (number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, siteRecord{queue: queue, sent: time.Now()})
	return len(l.records) - 1
}

func (l *siteLedger) confirm(number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &l.records[number]
	r.confirmed = time.Now()
	l.longest = max(l.longest, r.confirmed.Sub(r.sent))
}

func (l *siteLedger) deliver(number int, acks bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &l.records[number]
	r.wasDelivered, r.isAcked = true, r.isAcked || acks
}

// takeLongest returns the longest wait for a confirm since the last call.
func (l *siteLedger) takeLongest() (longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	longest, l.longest = l.longest, 0
	return longest
}

func numberOf(d amqp091.Delivery) int {
	number, _ := strconv.Atoi(d.MessageId)
	return number
}

// judge takes all messages of the promoted site, and the time up to which it should be complete.
func (l *siteLedger) judge(found []amqp091.Delivery, complete time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	copies := make(map[int]int)
	for _, d := range found {
		number := numberOf(d)
		copies[number]++
		switch r := l.records[number]; {
		case !bytes.Equal(d.Body, mixedBody(number)):
			return fmt.Errorf("BROKEN PROMISE: message %d of %s has the body %.20q", number, r.queue, d.Body)
		case r.wasDelivered && !d.Redelivered:
			return fmt.Errorf("BROKEN PROMISE: message %d of %s comes again without the redelivered flag", number, r.queue)
		case copies[number] > 1:
			return fmt.Errorf("BROKEN PROMISE: the promoted site has message %d of %s twice", number, r.queue)
		}
	}
	for number, r := range l.records {
		if !r.confirmed.IsZero() && r.confirmed.Before(complete) && !r.isAcked && copies[number] == 0 {
			return fmt.Errorf("BROKEN PROMISE: the promoted site lacks message %d of %s, confirmed %v before its time", number, r.queue, complete.Sub(r.confirmed))
		}
	}
	if len(found) == 0 {
		return errors.New("the scene has left no message to judge")
	}
	return nil
}
