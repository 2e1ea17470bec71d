package bench

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/bench/driver"
)

// openers is how many connections are opened, or queues declared, at a time. Setting up a thousand
// queues and their clients one by one would take minutes.
const openers = 16

// each runs f(0) to f(n-1), with limited concurrency (see openers), and returns the first error.
// After a failure no more calls begin.
func each(n int, f func(i int) error) error {
	var next atomic.Int64
	failed, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	var workers sync.WaitGroup
	for range min(n, openers) {
		workers.Go(func() {
			for i := int(next.Add(1)); i <= n && failed.Err() == nil; i = int(next.Add(1)) {
				if err := f(i - 1); err != nil {
					fail(err)
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(failed)
}

// open creates n workers and returns them in id order. After an error it still returns the workers
// that were created.
func open[W comparable](n int, worker func(id int) (W, error)) ([]W, error) {
	var none W
	all := make([]W, n)
	err := each(n, func(id int) (err error) {
		all[id], err = worker(id)
		return err
	})
	return slices.DeleteFunc(all, func(w W) bool { return w == none }), err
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
