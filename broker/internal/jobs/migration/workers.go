package migration

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// storeTimeout limits one write of the counts.
const storeTimeout = 3 * time.Second

// workers holds the goroutines that run from the step bridge to the last drain.
type workers struct {
	session *session
	bridges []*bridges
	// surveyed holds the latest survey, or nil.
	surveyed atomic.Pointer[survey]
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// startWorkers starts the parts of a migration. The caller must call stop.
func startWorkers(ctx context.Context, s *session) *workers {
	w := &workers{session: s}
	ctx, w.cancel = context.WithCancel(ctx)
	w.keep(ctx, "the copying of definitions", func() error { return syncDefinitions(ctx, s) })
	w.keep(ctx, "the list of clients", func() error { return w.keepSurveying(ctx) })
	if len(s.source.URIs) == 0 {
		return w
	}
	w.keep(ctx, "the storing of counts", func() error { return w.keepStoring(ctx) })
	for _, vhost := range s.vhosts {
		bridges := newBridges(s, vhost)
		w.bridges = append(w.bridges, bridges)
		s.bridges.Store(vhost, bridges)
		w.keep(ctx, fmt.Sprintf("the bridges of vhost '%s'", vhost), func() error { return bridges.run(ctx) })
		w.keep(ctx, fmt.Sprintf("the subscriptions of vhost '%s'", vhost), func() error { return runAnswers(ctx, s, vhost) })
	}
	return w
}

// keep runs a part until ctx ends, and starts it again after a failure. A part that returns nil has no
// more work.
func (w *workers) keep(ctx context.Context, what string, run func() error) {
	s := w.session
	w.running.Go(func() {
		backoff := base.Backoff{Min: s.timing.Retry, Max: s.timing.MaxRetry}
		for pause := backoff.Min; ; pause = backoff.After(pause) {
			began := time.Now()
			recovered := time.AfterFunc(s.timing.Quiet, func() { s.warn(what, "") })
			err := link.Guard(s.logger, run)
			recovered.Stop()
			if err == nil || ctx.Err() != nil {
				return
			}
			if time.Since(began) > backoff.Max {
				pause = backoff.Min
			}
			s.warn(what, what+": "+err.Error())
			if base.Sleep(ctx, pause) != nil {
				return
			}
		}
	})
}

func (w *workers) keepSurveying(ctx context.Context) error {
	var obstacles obstacleWatch
	for ctx.Err() == nil {
		m, changed := w.session.mode()
		v := w.session.survey(ctx, m)
		if ctx.Err() == nil {
			v.obstacle = obstacles.find(ctx, w.session, v)
			w.surveyed.Store(v)
			w.session.hasDeadNode.Store(len(v.nodesDown) > 0)
		}
		select {
		case <-time.After(w.session.timing.Look):
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

func (w *workers) keepStoring(ctx context.Context) error {
	for base.Sleep(ctx, w.session.timing.Store) == nil {
		if err := w.store(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (w *workers) store(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return w.session.counts.store(ctx)
}

// stop joins the goroutines, and then stores the last counts, even if ctx has ended. It is idempotent.
func (w *workers) stop(ctx context.Context) error {
	w.cancel()
	w.running.Wait()
	return w.store(context.WithoutCancel(ctx))
}

// figures returns the figures of all bridged queues, sorted.
func (w *workers) figures() (queues []apitypes.MigrationQueue, complete bool) {
	complete = true
	for _, bridges := range w.bridges {
		some, all := bridges.figures()
		queues, complete = append(queues, some...), complete && all
	}
	sortQueues(queues)
	return queues, complete
}

func sortQueues(queues []apitypes.MigrationQueue) {
	base.Sort(queues, func(a, b apitypes.MigrationQueue) int {
		return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Name, b.Name))
	})
}
