package gateway

import (
	"testing"

	"github.com/mirrormq/mirrormq/queue"
)

// The test uses allocations as a measure of work: if CloseChannel listed all pending calls, it would
// allocate more as their number grows.
func TestCloseChannelCostIsIndependentOfChannelCount(t *testing.T) {
	allocations := func(channels int) float64 {
		u := newClientUnderTest(t, 1)
		for i := 1; i <= channels; i++ {
			u.Attach(queue.Consumer{ID: queue.ConsumerID(i), Channel: queue.ChannelID(i), Queue: 5}, &Receiver{}, func(error) {})
		}
		closed := 0
		n := testing.AllocsPerRun(10, func() {
			closed++
			u.CloseChannel(queue.ChannelID(closed), func() {})
		})
		left := [...]int{len(u.mu.calls.all), len(u.mu.calls.byChannel), len(u.mu.consumers.all), len(u.mu.consumers.byChannel)}
		if want := channels - closed; left != [...]int{want, want, want, want} {
			t.Errorf("calls, consumers and their indexes have %v entries, want %d each", left, want)
		}
		return n
	}
	if few, many := allocations(20), allocations(10_000); many > few+1 {
		t.Errorf("closing one of 10,000 channels takes %v allocations, want %v as with 20", many, few)
	}
}
