package simulation

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// relayLedger follows the messages of a relay. None of them ever leaves it, so each must be in some queue at any time.
// That holds after a promotion too, which may take commits back.
type relayLedger struct {
	now func() time.Duration

	mu      sync.Mutex
	records [relayMessages]relayRecord
	steps   int
}

type relayRecord struct {
	lastStep string
	// redeliveries bounds the message's extra copies: only a worker that gets it again can pass it on twice.
	redeliveries int
}

// step records what a client does with a message.
func (l *relayLedger) step(number int, format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.steps++
	l.records[number].lastStep = fmt.Sprintf("at %v, %s", l.now().Round(time.Millisecond), fmt.Sprintf(format, args...))
}

func (l *relayLedger) deliver(number int, redelivered bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if redelivered {
		l.records[number].redeliveries++
	}
}

func (l *relayLedger) countSteps() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.steps
}

func (l *relayLedger) lastStep(number int) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.records[number].lastStep
}

// judge takes the number of copies that the queues have of each message. It names every message that is missing.
func (l *relayLedger) judge(copies *[relayMessages]int) (broken error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for number, r := range l.records {
		switch n := copies[number]; {
		case n == 0:
			broken = errors.Join(broken, fmt.Errorf("message %d is in no queue; %s", number, r.lastStep))
		case n > 1+r.redeliveries:
			broken = errors.Join(broken, fmt.Errorf("message %d has %d copies after %d redeliveries", number, n, r.redeliveries))
		}
	}
	return broken
}
