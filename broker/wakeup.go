package broker

// wakeup wakes one goroutine. Signals that arrive while the goroutine is busy count as one.
type wakeup chan struct{}

func newWakeup() wakeup { return make(wakeup, 1) }

// signal never blocks.
func (w wakeup) signal() {
	select {
	case w <- struct{}{}:
	default:
	}
}
