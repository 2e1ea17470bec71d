package bench

import (
	"errors"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/bench/driver"
)

// openers is the concurrency for opening connections and declaring queues. Setting up a thousand
// queues and their clients one by one would take minutes.
const openers = 16

// each calls f for 0 to n-1, with at most openers calls at a time, and joins the errors.
// After a failure no more calls begin.
func each(n int, f func(i int) error) error {
	var mu sync.Mutex
	var failures []error
	next := 0
	take := func() (int, bool) {
		mu.Lock()
		defer mu.Unlock()
		if next == n || failures != nil {
			return 0, false
		}
		next++
		return next - 1, true
	}
	var workers sync.WaitGroup
	for range min(n, openers) {
		workers.Go(func() {
			for i, more := take(); more; i, more = take() {
				if err := f(i); err != nil {
					mu.Lock()
					failures = append(failures, err)
					mu.Unlock()
				}
			}
		})
	}
	workers.Wait()
	return errors.Join(failures...)
}

// open creates n workers and returns them in id order. After an error it still returns the workers
// that were created.
func open[W any](n int, worker func(id int) (*W, error)) ([]*W, error) {
	all := make([]*W, n)
	err := each(n, func(id int) (err error) {
		all[id], err = worker(id)
		return err
	})
	return slices.DeleteFunc(all, func(w *W) bool { return w == nil }), err
}

// shares splits t into parts that can be declared concurrently. A topology with an exchange is not
// split.
func shares(t driver.Topology) []driver.Topology {
	n := min(openers, len(t.Queues)/openers)
	if t.Exchange != "" || n < 2 {
		return []driver.Topology{t}
	}
	list := make([]driver.Topology, n)
	for i := range list {
		list[i] = t
		list[i].Queues = t.Queues[len(t.Queues)*i/n : len(t.Queues)*(i+1)/n]
	}
	return list
}
