package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// siteLedger records what the active site has told its clients, and when. The usual ledger can't judge a promotion,
// which takes confirms and acks back.
type siteLedger struct {
	mu      sync.Mutex
	records []siteRecord // by number
	longest time.Duration
}

type siteRecord struct {
	queue                  string
	sent, confirmed, acked time.Time
	wasDelivered           bool
	hasCrossed             bool // its body was on the standby's disk before the promotion
}

// siteClaims is what the serving site has promised.
type siteClaims struct {
	// completeUpTo holds a time for each queue. The messages that were confirmed before it must be there.
	completeUpTo func(queue string) time.Time
	// No message may come again that was acked before acksUpTo.
	acksUpTo   time.Time
	isPromoted bool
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
	r.wasDelivered = true
	if acks {
		r.acked = time.Now()
	}
}

// takeLongest returns the longest wait for a confirm since the last call.
func (l *siteLedger) takeLongest() (longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	longest, l.longest = l.longest, 0
	return longest
}

// bodyStart matches the beginning of a mixedBody.
var bodyStart = regexp.MustCompile(`^<(\d+)>xxxx$`)

// noteCrossed searches the files below a path for the bodies of messages. So it relies on nothing that a broker says.
func (l *siteLedger) noteCrossed(system files.System, path string) {
	if strings.Contains(path, "parity") { // The XOR of three bodies can look like a fourth.
		return
	}
	children, _ := system.ReadDir(path) // A file has none.
	for _, child := range children {
		l.noteCrossed(system, path+"/"+child.Name())
	}
	content, _ := files.ReadFile(system, path) // A directory has none.
	l.mu.Lock()
	defer l.mu.Unlock()
	for piece := range bytes.SplitAfterSeq(content, []byte(">xxxx")) {
		if found := bodyStart.FindSubmatch(piece[max(bytes.LastIndexByte(piece, '<'), 0):]); found != nil {
			number, _ := strconv.Atoi(string(found[1]))
			l.records[number].hasCrossed = true
		}
	}
}

func numberOf(d amqp091.Delivery) int {
	number, _ := strconv.Atoi(d.MessageId)
	return number
}

// judge takes all messages of the serving site.
func (l *siteLedger) judge(found []amqp091.Delivery, claims siteClaims) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	copies := make(map[int]int)
	for _, d := range found {
		number := numberOf(d)
		copies[number]++
		if err := l.records[number].judgeCopy(d, copies[number], claims); err != nil {
			return fmt.Errorf("BROKEN PROMISE: message %d of %s %w", number, l.records[number].queue, err)
		}
	}
	for number, r := range l.records {
		isDue := r.hasCrossed || r.confirmed.Before(claims.completeUpTo(r.queue))
		if !r.confirmed.IsZero() && isDue && r.acked.IsZero() && copies[number] == 0 {
			return fmt.Errorf("BROKEN PROMISE: the serving site lacks message %d of %s, confirmed %v before its time; it had crossed: %v",
				number, r.queue, claims.completeUpTo(r.queue).Sub(r.confirmed), r.hasCrossed)
		}
	}
	if len(found) == 0 {
		return errors.New("the scene has left no message to judge")
	}
	return nil
}

// judgeCopy judges the n-th copy of a message.
func (r *siteRecord) judgeCopy(d amqp091.Delivery, n int, claims siteClaims) error {
	// A worker repeats its publish after any failure. A promotion also takes back the removal from a message's former
	// queue or group, if that removal came after the cut.
	isHandedOn := slices.Contains(chain, r.queue)
	mayBeTakenBack := claims.isPromoted && (r.queue == "moving" || slices.Contains(circle, r.queue))
	switch {
	case !bytes.Equal(d.Body, mixedBody(numberOf(d))):
		return fmt.Errorf("has the body %.20q", d.Body)
	case !d.Redelivered && (r.wasDelivered || (n > 1 && claims.isPromoted)):
		return errors.New("comes again without the redelivered flag")
	case n > 1 && !isHandedOn && !mayBeTakenBack:
		return errors.New("is there twice")
	case !r.acked.IsZero() && r.acked.Before(claims.acksUpTo):
		return fmt.Errorf("is back, although it was acked %v before the cut", claims.acksUpTo.Sub(r.acked))
	}
	return nil
}
