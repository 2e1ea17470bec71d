package queue

import (
	"slices"
	"time"

	"pgregory.net/rapid"
)

// modelProducer is the model's record of a producer. It keeps every sequence number.
type modelProducer struct {
	name      string
	user      string // "" for a producer of release 0.1.0
	seen      int64
	sequences map[uint64]bool
}

// modelProducers is the limit on producers. It is low so that some producers are forgotten.
const modelProducers = 3

func (p *modelProducer) highest() (highest uint64) {
	for n := range p.sequences {
		highest = max(highest, n)
	}
	return highest
}

func (w *model) producer(name, user string) *modelProducer {
	for _, p := range w.producers {
		if p.name == name && p.user == user {
			return p
		}
	}
	return nil
}

// forget forgets producers that were idle for a day.
func (w *model) forget() {
	w.producers = slices.DeleteFunc(w.producers, func(p *modelProducer) bool { return w.now-p.seen >= int64(24*time.Hour) })
}

// touch moves a producer to the end of the list, as the most recently active one.
func (w *model) touch(p *modelProducer) {
	p.seen = w.now
	w.producers = append(slices.DeleteFunc(w.producers, func(other *modelProducer) bool { return other == p }), p)
	if len(w.producers) > modelProducers {
		w.producers = w.producers[1:]
	}
}

// isNew reports whether an enqueue's sequence number is new. It looks for the producer under the
// enqueue's user, and also under the empty user name.
func (w *model) isNew(i int, o modelOp, r *Result, fx *Effects) bool {
	if o.sequence == 0 {
		return true
	}
	if p := w.producer(o.producer, o.user); p != nil && !r.Duplicate {
		w.touch(p)
	}
	for _, user := range []string{o.user, ""} {
		p := w.producer(o.producer, user)
		if p == nil {
			continue
		}
		highest := p.highest()
		if o.sequence+8192 <= highest {
			r.Ops = append(r.Ops, OpResult{Op: i, Kind: o.kind, Code: TooOld, N: highest})
			fx.TooOld = append(fx.TooOld, SequencedPublish{"/", o.producer, o.sequence, highest})
			w.rememberRefusal(i, r)
			return false
		}
		if p.sequences[o.sequence] {
			if !r.Duplicate {
				fx.Duplicates++
			}
			return false
		}
	}
	return true
}

// remember records an enqueue that at least one queue accepted.
func (w *model) remember(o modelOp) {
	if o.sequence == 0 {
		return
	}
	p := w.producer(o.producer, o.user)
	if p == nil {
		p = &modelProducer{name: o.producer, user: o.user, sequences: map[uint64]bool{}}
	}
	p.sequences[o.sequence] = true
	w.touch(p)
}

// drawProducer gives most enqueues a random producer and sequence number.
func (w *model) drawProducer(t *rapid.T, o *modelOp) {
	if die(t, 3) == 0 {
		return
	}
	o.producer = []string{"p", "p", "q", "r", "s"}[die(t, 5)]
	o.user = []string{"", "u", "u", "v"}[die(t, 4)]
	highest := uint64(0)
	for _, user := range []string{o.user, ""} {
		if p := w.producer(o.producer, user); p != nil {
			highest = max(highest, p.highest())
		}
	}
	switch die(t, 8) {
	default:
		o.sequence = highest + 1
	case 1, 2, 3:
		o.sequence = highest - min(highest, uint64(die(t, 70)))
	case 4:
		o.sequence = highest - min(highest, 8192-2) + uint64(die(t, 4))
	case 5:
		o.sequence = highest + uint64(die(t, 9000))
	}
	o.sequence = max(o.sequence, 1)
}

// compareProducers compares the machine's producers with the model's.
func (w *model) compareProducers(fail func(string, ...any), m *Machine) {
	m.producers.check(fail)
	var got, want []string
	for p := m.producers.oldest; p != nil; p = p.next {
		_, name, user := splitProducer([]byte(p.key))
		got = append(got, string(name)+" of "+string(user))
	}
	for _, p := range w.producers {
		want = append(want, p.name+" of "+p.user)
	}
	if !slices.Equal(got, want) {
		fail("the machine has the producers %v, want %v", got, want)
	}
	p := m.producers.oldest
	for _, model := range w.producers {
		if p.seen != model.seen || p.window.highest != model.highest() {
			fail("producer %s: last seen at %d with highest sequence %d, want %d and %d", model.name, p.seen, p.window.highest, model.seen, model.highest())
		}
		for n := range model.sequences {
			if !p.window.below(n) && !p.window.has(n) {
				fail("producer %s: sequence %d is missing from its window", model.name, n)
			}
		}
		p = p.next
	}
}
