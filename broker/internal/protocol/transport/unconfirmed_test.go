package transport

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/confirmed"
)

// answering is a protocol whose value for a publish is its tag. It records an ack as the tag, and a nack as the
// negated tag.
type answering struct {
	list    Unconfirmed[int]
	inOrder bool
	answers []int
}

func (a *answering) publish(n int) {
	for range n {
		a.list.Add(int(a.list.LastTag()) + 1)
	}
}

func (a *answering) confirm(tag uint64, multiple, stored bool) {
	record := func(value int, stored bool) bool {
		if !stored {
			value = -value
		}
		a.answers = append(a.answers, value)
		return true
	}
	if a.inOrder {
		a.list.TakeInOrder(tag, multiple, stored, record)
	} else {
		a.list.Take(tag, multiple, func(value int) { record(value, stored) })
	}
}

func (a *answering) AppendAck(dst []byte, tag uint64, multiple bool) []byte {
	a.confirm(tag, multiple, true)
	return dst
}

func (a *answering) AppendNack(dst []byte, tag uint64) []byte {
	a.confirm(tag, false, false)
	return dst
}

func TestAConfirmAnswersOnlyThePublishesThatItCovers(t *testing.T) {
	type confirm struct {
		tag              uint64
		multiple, stored bool
	}
	ack := func(tag uint64) confirm { return confirm{tag, false, true} }
	ackUpTo := func(tag uint64) confirm { return confirm{tag, true, true} }
	nack := func(tag uint64) confirm { return confirm{tag, false, false} }
	for _, c := range []struct {
		name            string
		confirms        []confirm // for five publishes
		atOnce, inOrder []int
	}{
		{"acks in order", []confirm{ack(1), ack(2)}, []int{1, 2}, []int{1, 2}},
		{"an ack overtakes", []confirm{ack(3)}, []int{3}, nil},
		{"a gap closes", []confirm{ack(2), ack(4), ack(1)}, []int{2, 4, 1}, []int{1, 2}},
		{"a multiple ack ends at its tag", []confirm{ackUpTo(3)}, []int{1, 2, 3}, []int{1, 2, 3}},
		{"a multiple ack repeats no answer", []confirm{ack(2), ackUpTo(3)}, []int{2, 1, 3}, []int{1, 2, 3}},
		{"a nack stands", []confirm{nack(2), ackUpTo(3)}, []int{-2, 1, 3}, []int{1, -2, 3}},
		{"a second confirm counts for nothing", []confirm{nack(1), ack(1), ackUpTo(1)}, []int{-1}, []int{-1}},
		{"a multiple ack names a removed publish", []confirm{ack(2), ack(3), ack(4), ackUpTo(3)}, []int{2, 3, 4, 1}, []int{1, 2, 3, 4}},
		{"no publish has the tag", []confirm{ack(0), ack(6)}, nil, nil},
	} {
		for inOrder, want := range map[bool][]int{false: c.atOnce, true: c.inOrder} {
			a := answering{inOrder: inOrder}
			a.publish(5)
			for _, confirm := range c.confirms {
				a.confirm(confirm.tag, confirm.multiple, confirm.stored)
			}
			if !slices.Equal(a.answers, want) || a.list.Len() != 5-len(want) {
				t.Errorf("%s (in order: %t): the answers are %v and %d publishes are left, want %v and the others",
					c.name, inOrder, a.answers, a.list.Len(), want)
			}
		}
	}
}

// The groups finish publishes in a random order, and the real encoder of confirms merges their results.
func TestEachAnswerFollowsTheResultOfItsOwnPublish(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		a := answering{inOrder: seed%2 == 0}
		var tags confirmed.Tags
		var running []int // the publishes without a result
		var results []int // in the form of answering.answers
		for range 40 {
			for range random.IntN(8) {
				a.publish(1)
				running = append(running, int(a.list.LastTag()))
			}
			for range random.IntN(len(running) + 1) {
				i := random.IntN(len(running)) * random.IntN(2) // Half of the results are in order.
				tag, nack := running[i], random.IntN(5) == 0
				running = slices.Delete(running, i, i+1)
				tags.Add(uint64(tag), uint64(tag), nack)
				if nack {
					tag = -tag
				}
				results = append(results, tag)
			}
			tags.Append(nil, &a)

			byTag := func(x, y int) int { return max(x, -x) - max(y, -y) }
			got, want := slices.Clone(a.answers), slices.SortedFunc(slices.Values(results), byTag)
			if !a.inOrder {
				slices.SortFunc(got, byTag)
			} else if len(running) > 0 {
				want = want[:running[0]-1]
			}
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d: the answers are %v, want %v", seed, got, want)
			}
			if left := int(a.list.LastTag()) - len(want); a.list.Len() != left {
				t.Fatalf("seed %d: %d publishes are left, want %d", seed, a.list.Len(), left)
			}
		}
	}
}

func TestAPublishThatCannotBeAnsweredHoldsUpTheLaterOnes(t *testing.T) {
	var u Unconfirmed[string]
	var answered []string
	answer := func(value string, stored bool) bool {
		if stored {
			answered = append(answered, value)
		}
		return stored
	}
	u.Add("before")
	u.Add("refused")
	u.Add("after")
	u.TakeInOrder(2, false, false, answer)
	u.TakeInOrder(3, true, true, answer)
	if want := []string{"before"}; !slices.Equal(answered, want) {
		t.Errorf("the answers are %q, want %q", answered, want)
	}
	for value, want := range map[string]bool{"before": false, "refused": true, "after": true, "": false} {
		if got := u.Contains(func(v string) bool { return v == value }); got != want {
			t.Errorf("Contains(%q) = %t, want %t", value, got, want)
		}
	}
}

func TestTheListHoldsMemoryOnlyForPublishesWithoutAnAnswer(t *testing.T) {
	var a answering
	a.publish(1) // Its group is stalled.
	for range 1000 {
		a.publish(1)
		a.confirm(a.list.LastTag(), false, true)
	}
	if n := cap(a.list.mu.list); n > 4 {
		t.Errorf("the list has room for %d entries behind one stalled publish, want at most 4", n)
	}
	a.publish(1000)
	a.confirm(a.list.LastTag(), true, true)
	if n := cap(a.list.mu.list); n > maxIdleList {
		t.Errorf("the empty list has room for %d entries, want at most %d", n, maxIdleList)
	}
}

func TestASteadyPublisherAllocatesNothing(t *testing.T) {
	for _, inOrder := range []bool{false, true} {
		a := answering{inOrder: inOrder}
		allocations := testing.AllocsPerRun(100, func() {
			a.answers = a.answers[:0]
			a.publish(50)
			a.confirm(a.list.LastTag(), true, true)
		})
		if allocations > 0 {
			t.Errorf("50 publishes (in order: %t) allocate %v times, want 0", inOrder, allocations)
		}
	}
}
