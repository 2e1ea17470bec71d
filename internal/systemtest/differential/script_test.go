package differential

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

var (
	firstSeed = flag.Uint64("first", 1, "the first seed")
	seeds     = flag.Uint64("seeds", 30, "the number of scripts")
	steps     = flag.Int("steps", 120, "the steps of each script")
	lists     = flag.Bool("lists", true, "compare the lists of the HTTP API after each script, which waits for RabbitMQ's statistics")
	patience  = flag.Duration("patience", 20*time.Second, "the time after which a difference counts")
)

func TestBothBrokersPlayAScriptAlike(t *testing.T) {
	systemtest.Suite(t)
	theirs, ours := startServers(t)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { newScript(t, seed, theirs, ours).play() })
	}
}

// script draws each step from the seed and from what RabbitMQ has sent so far.
type script struct {
	pair
	*rand.Rand
	servers [2]*server
	vhost   string

	queues   map[string]*queue
	workers  map[uint16]*worker
	sequence int // numbers the messages and the consumers
	inAlarm  bool
}

// worker is the state of a channel that receives messages.
type worker struct {
	consumes *queue
	tag      string
	unacked  []unacked // by delivery tag
	noAck    bool
	got      *queue // the queue of its last basic.get
}

type unacked struct {
	tag  uint64
	from *queue
}

func newScript(t *testing.T, seed uint64, theirs, ours *server) *script {
	s := &script{
		Rand: rand.New(rand.NewPCG(seed, 0)), servers: [2]*server{theirs, ours}, vhost: fmt.Sprint("seed-", seed),
		queues: map[string]*queue{}, workers: map[uint16]*worker{},
	}
	for _, b := range s.servers {
		b.addVhost(t, s.vhost)
	}
	for channel := firstWorker; channel <= lastWorker; channel++ {
		s.workers[channel] = &worker{}
	}
	s.pair = s.connect(t)
	return s
}

func (s *script) connect(t testing.TB) pair {
	return pair{t, connect(t, s.servers[0], s.vhost), connect(t, s.servers[1], s.vhost)}
}

func (s *script) play() {
	s.declareAll()
	s.take(*steps)
	if s.oneIn(4) {
		s.playAlarm()
	}
	if *lists {
		s.compareLists()
	}
}

// take takes a number of steps. A step that doesn't fit the state does nothing.
func (s *script) take(n int) {
	var choices []func()
	for _, kind := range []struct {
		weight int
		step   func()
	}{
		{30, s.publish}, {8, s.consume}, {8, s.get}, {10, s.ack}, {16, s.reject}, {3, s.cancel}, {3, s.closeWorker},
		{2, s.recoverUnacked}, {3, s.visit}, {5, s.declare}, {4, s.bind}, {1, s.unbind}, {1, s.purge}, {1, s.deleteQueue}, {3, s.makeMistake},
	} {
		choices = append(choices, slices.Repeat([]func(){kind.step}, kind.weight)...)
	}
	for range n {
		pick(s, choices...)()
		s.settle()
	}
}

func pick[T any](s *script, from ...T) T { return from[s.IntN(len(from))] }

func (s *script) oneIn(n int) bool { return s.IntN(n) == 0 }

func (s *script) queueNames() []string { return slices.Sorted(maps.Keys(s.queues)) }

func (s *script) anyQueue() *queue { return s.queues[pick(s, s.queueNames()...)] }

func (s *script) anyWorker() (uint16, *worker) {
	channel := firstWorker + uint16(s.IntN(len(s.workers)))
	return channel, s.workers[channel]
}

// settle waits until the brokers agree, and notes what the workers have got.
func (s *script) settle() {
	for _, r := range s.agree(s.queues, stillWaits) {
		if w := s.workers[r.channel]; w != nil {
			w.receive(r.method)
		}
	}
}

func stillWaits(f facts) error {
	if count := f[fact{"queue " + pauseQueue, "classic/MessageCount"}]; count != "" && count != "float64 0" {
		return errors.New("a message has not expired yet")
	}
	return nil
}

func (w *worker) receive(method amqp.Method) {
	switch m := method.(type) {
	case *amqp.BasicDeliver:
		if !w.noAck {
			w.unacked = append(w.unacked, unacked{m.DeliveryTag, w.consumes})
		}
	case *amqp.BasicGetOk:
		if w.got != nil {
			w.unacked = append(w.unacked, unacked{m.DeliveryTag, w.got})
		}
	case *amqp.BasicCancel, *amqp.BasicCancelOk:
		w.consumes = nil
	case *amqp.ChannelClose, *amqp.ChannelCloseOk:
		*w = worker{}
	}
}

func (s *script) isConsumed(q *queue) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(s.workers)), func(w *worker) bool { return w.consumes == q })
}

func (s *script) hasUnacked(q *queue) bool {
	for _, w := range s.workers {
		if slices.ContainsFunc(w.unacked, func(u unacked) bool { return u.from == q }) {
			return true
		}
	}
	return false
}
