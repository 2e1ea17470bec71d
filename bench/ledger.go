package bench

import (
	"fmt"
	"math/bits"

	"github.com/mirrormq/mirrormq/bench/driver"
)

// ledger records which sequence numbers one consumer has seen from each publisher, and whether they
// came in order. It takes one bit per message.
type ledger struct {
	run    uint64
	last   []uint64   // the newest sequence number seen from each publisher
	bits   [][]uint64 // one bitmap per publisher; bit n is set once sequence n was seen
	counts struct {
		damaged, foreign, unordered, repeated, redelivered uint64
	}
}

func newLedger(publishers int, run uint64) *ledger {
	return &ledger{run: run, last: make([]uint64, publishers), bits: make([][]uint64, publishers)}
}

// note records a delivery and reports whether it belongs to this run. Each publisher's sequence
// numbers must ascend, except in messages that are marked as redelivered.
func (l *ledger) note(d driver.Delivery) (stamp, bool) {
	s, err := readStamp(d.Body)
	if err != nil {
		l.counts.damaged++
		return s, false
	}
	if s.run != l.run || int(s.from) >= len(l.last) || s.sequence == 0 {
		l.counts.foreign++
		return s, false
	}
	if d.Redelivered {
		l.counts.redelivered++
	} else if s.sequence <= l.last[s.from] {
		l.counts.unordered++
	}
	l.last[s.from] = max(l.last[s.from], s.sequence)
	if !l.set(s.from, s.sequence) {
		l.counts.repeated++
	}
	return s, true
}

// set marks a sequence number and reports whether it is new.
func (l *ledger) set(from uint32, sequence uint64) bool {
	word, bit := sequence/64, uint64(1)<<(sequence%64)
	for uint64(len(l.bits[from])) <= word {
		l.bits[from] = append(l.bits[from], 0)
	}
	if l.bits[from][word]&bit != 0 {
		return false
	}
	l.bits[from][word] |= bit
	return true
}

// merge adds another ledger to l. A message that is in both ledgers counts as repeated.
func (l *ledger) merge(other *ledger) {
	for from, words := range other.bits {
		for uint64(len(l.bits[from])) < uint64(len(words)) {
			l.bits[from] = append(l.bits[from], 0)
		}
		for i, word := range words {
			l.counts.repeated += uint64(bits.OnesCount64(l.bits[from][i] & word))
			l.bits[from][i] |= word
		}
	}
	l.counts.damaged += other.counts.damaged
	l.counts.foreign += other.counts.foreign
	l.counts.unordered += other.counts.unordered
	l.counts.repeated += other.counts.repeated
	l.counts.redelivered += other.counts.redelivered
}

// missing returns how many messages the ledger lacks, given the number that each publisher sent.
func (l *ledger) missing(sent []uint64) (count uint64) {
	for from, n := range sent {
		var seen uint64
		for _, word := range l.bits[from] {
			seen += uint64(bits.OnesCount64(word))
		}
		count += n - min(seen, n)
	}
	return count
}

// firstMissing names the first message that the ledger lacks, or returns "".
func (l *ledger) firstMissing(sent []uint64) string {
	for from, n := range sent {
		for sequence := uint64(1); sequence <= n; sequence++ {
			if sequence/64 >= uint64(len(l.bits[from])) || l.bits[from][sequence/64]&(1<<(sequence%64)) == 0 {
				return fmt.Sprintf(" (the first is publisher %d's message %d)", from, sequence)
			}
		}
	}
	return ""
}

// problems checks the ledger against the number of messages that each publisher sent, and describes
// each violation. It returns nil if every message arrived once, in order and intact.
func (l *ledger) problems(sent []uint64) []string {
	var problems []string
	say := func(n uint64, what string) {
		if n > 0 {
			problems = append(problems, fmt.Sprintf("%d messages %s", n, what))
		}
	}
	say(l.missing(sent), "lost"+l.firstMissing(sent))
	say(l.counts.repeated, "delivered more than once")
	say(l.counts.unordered, "out of their publisher's order")
	say(l.counts.damaged, "damaged")
	say(l.counts.foreign, "of another run")
	return problems
}
