package client

import (
	"slices"
	"sync"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// settlement is the outcome of a delivery.
type settlement int

const (
	ack settlement = iota
	reject
	requeue
	failure  // requeues with basic.reject, which brokers count as a failed delivery
	replaced // acks a failed message whose copy is confirmed; Stats.Acked does not count it
)

// settlements sends one channel's acks and nacks to the broker. One goroutine writes them.
// Settlements that arrive during a write form the next batch, and consecutive tags share one ack.
type settlements struct {
	channel *amqp091.Channel
	wake    chan struct{}
	done    chan struct{}

	mu struct {
		sync.Mutex
		acks   []uint64 // delivery tags
		others map[uint64]settlement
		closed bool
	}

	// The goroutine settlements.run owns these two fields. All tags up to and including s.low are
	// settled. The higher tags that are settled too are in s.ahead.
	low   uint64
	ahead runs
}

func newSettlements(ch *amqp091.Channel) *settlements {
	s := &settlements{channel: ch, wake: make(chan struct{}, 1), done: make(chan struct{})}
	s.mu.others = make(map[uint64]settlement)
	go s.run()
	return s
}

// settle queues a delivery's outcome. It returns false if the channel is gone.
func (s *settlements) settle(tag uint64, how settlement) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed || s.channel.IsClosed() {
		return false
	}
	if how == ack || how == replaced {
		s.mu.acks = append(s.mu.acks, tag)
	} else {
		s.mu.others[tag] = how
	}
	signal(s.wake)
	return true
}

// close sends the remaining settlements, and waits at most closeTimeout until they are sent.
func (s *settlements) close() {
	s.mu.Lock()
	s.mu.closed = true
	s.mu.Unlock()
	signal(s.wake)
	withCloseTimeout(func() { <-s.done })
}

func (s *settlements) run() {
	defer close(s.done)
	var acks []uint64
	for range s.wake {
		s.mu.Lock()
		acks, s.mu.acks = s.mu.acks, acks[:0]
		others := s.mu.others
		if len(others) > 0 {
			s.mu.others = make(map[uint64]settlement)
		} else {
			others = nil
		}
		closed := s.mu.closed
		s.mu.Unlock()
		if s.write(acks, others) != nil || closed {
			return
		}
	}
}

// write sends a batch of settlements to the broker.
func (s *settlements) write(acks []uint64, others map[uint64]settlement) error {
	for tag, how := range others {
		var err error
		if how == failure {
			err = s.channel.Reject(tag, true)
		} else {
			err = s.channel.Nack(tag, false, how == requeue)
		}
		if err != nil {
			return err
		}
		s.ahead.add(tag)
	}
	slices.Sort(acks)
	through, rest := s.advance(acks)
	if through > 0 {
		if err := s.channel.Ack(through, true); err != nil {
			return err
		}
	}
	for _, tag := range rest {
		if err := s.channel.Ack(tag, false); err != nil {
			return err
		}
		s.ahead.add(tag)
	}
	return nil
}

// advance raises s.low past consecutive settled tags. It returns the highest tag that one ack with
// the multiple flag can cover (0 for none), and the remaining acks.
func (s *settlements) advance(acks []uint64) (through uint64, rest []uint64) {
	for {
		next := s.low + 1
		if last, settled := s.ahead.cut(next); settled {
			s.low = last
			continue
		} else if len(acks) > 0 && acks[0] == next {
			through, acks = next, acks[1:]
		} else {
			return through, acks
		}
		s.low = next
	}
}
