package amqpcommands

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
)

// place is the position of a message in the input. All numbers begin at 1. Only a record has a number and a line.
type place struct {
	number int64
	line   int
	bytes  span
}

// explain returns err with the record's line, and with the same exit code and hint.
func (p place) explain(err error) error {
	if err == nil || p.line == 0 {
		return err
	}
	f := *exit.Classify(err)
	f.Err = fmt.Errorf("line %d: %w", p.line, f.Err)
	return &f
}

// ledger knows which records are published, so that a run that has failed can say exactly how to go on. A count would
// not do: the broker may have stored later messages before it refuses an earlier one.
type ledger struct {
	to        destination
	published numberSet // includes the skipped records
	failure   error     // of the first record that was not confirmed
	unknown   bool      // the broker may have stored records that it has not confirmed
	nacked    int64     // the number of records that a queue has refused
	isOneOff  bool      // the input can't be given again
}

// fail notes a record that was not confirmed.
func (l *ledger) fail(at place, err error) {
	_, isReturned := errors.AsType[*client.UnroutableError](err)
	_, isRefused := errors.AsType[*client.BrokerError](err)
	switch {
	case errors.Is(err, client.ErrNacked):
		l.nacked++
		err = exit.Errorf(exit.Undelivered, "make room in the queue, or see mirrormq status",
			"the message was %w: its queue is full, or has lost its majority", exit.ErrNacked)
	case client.KindOf(err) == client.KindWrongUserID:
		err = exit.Errorf(exit.Refused, "log in as that user or as one with the tag impersonator, "+
			"or remove the property with jq 'del(.properties.user_id)'", "%w", exit.Classify(err).Err)
	case client.KindOf(err) == client.KindNoPermission && l.to.isQueue:
		err = exit.Errorf(exit.Refused, "a message keeps its exchange and routing key only if you may publish with them; "+l.to.withoutOrigin(),
			"%w", exit.Classify(err).Err)
	case !isReturned && !isRefused && !errors.Is(err, client.ErrInvalid) && !errors.Is(err, client.ErrNotSent):
		l.unknown = true
	}
	if l.failure == nil {
		l.failure = at.explain(err)
	}
}

// outcome returns the error of the run, or nil. The second argument is the error that has ended the sending.
func (l *ledger) outcome(confirmed int64, sending error) error {
	err := cmp.Or(l.failure, sending)
	if err == nil {
		return nil
	}
	f := *exit.Classify(err)
	f.Err = fmt.Errorf("%w; %s published", f.Err, ui.Plural(confirmed, "message"))
	if l.nacked > 0 && !l.to.isQueue {
		f.Err = fmt.Errorf("%w, and %s refused, which the exchange's other queues may have and would get again",
			f.Err, ui.Thousands(l.nacked))
	}
	if len(l.published) > 0 && !l.isOneOff {
		f.Hint = strings.TrimPrefix(f.Hint+"; to go on, give the same input again with --skip "+l.published.String(), "; ")
		f.Guesses = false // The user needs this hint whatever the cause is.
	}
	if l.unknown {
		f.Err = fmt.Errorf("%w, and unconfirmed ones may have arrived too", f.Err)
	}
	return &f
}

// span holds the numbers from first to last.
type span struct{ first, last int64 }

// numberSet holds the numbers of records. Invariant: its spans ascend, and no two of them touch.
type numberSet []span

func (s numberSet) has(n int64) bool {
	return slices.ContainsFunc(s, func(one span) bool { return one.first <= n && n <= one.last })
}

// add costs O(spans). A failure leaves at most one span for each message of the window.
func (s *numberSet) add(more span) {
	*s = slices.DeleteFunc(*s, func(one span) bool {
		touches := one.first-1 <= more.last && more.first-1 <= one.last
		if touches {
			more = span{min(one.first, more.first), max(one.last, more.last)}
		}
		return touches
	})
	at, _ := slices.BinarySearchFunc(*s, more.first, func(one span, first int64) int { return cmp.Compare(one.first, first) })
	*s = slices.Insert(*s, at, more)
}

// String returns the set as --skip takes it.
func (s numberSet) String() string {
	parts := []string{"0"}
	for _, one := range s {
		switch one.first {
		case 1:
			parts[0] = fmt.Sprint(one.last)
		case one.last:
			parts = append(parts, fmt.Sprint(one.last))
		default:
			parts = append(parts, fmt.Sprintf("%d-%d", one.first, one.last))
		}
	}
	return strings.Join(parts, ",")
}

// parseSkip reads the value of --skip: a count of leading records, and then the numbers or ranges of further ones.
func parseSkip(text string) (set numberSet, err error) {
	for i, part := range strings.Split(text, ",") {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		first, firstErr := strconv.ParseUint(from, 10, 63)
		last, lastErr := strconv.ParseUint(to, 10, 63)
		if firstErr != nil || lastErr != nil || last < first {
			return nil, exit.Usagef("--skip %q: want a count of messages, and then perhaps further numbers, such as 100 or 100,103,107-110", text)
		}
		if i == 0 && !isRange {
			first = 1
		}
		if last > 0 {
			set.add(span{max(int64(first), 1), int64(last)})
		}
	}
	return set, nil
}
