package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

var errNoRights = errors.New("the migration's owner is no administrator any more: an administrator must run the command again")

// driver takes a migration through its steps during one attempt. It follows the stored record, and
// keeps nothing that a later attempt needs.
type driver struct {
	*session
	metadata link.Metadata
	fence    migrationstate.Fence
	// upSince is when the handover last had a reason to wait for links. overlapping is set once it has started some.
	upSince     time.Time
	overlapping bool

	// live holds what the status shows beyond the record.
	live struct {
		sync.Mutex
		workers *workers // nil while no bridges run
		waiting string
		problem string
	}
}

// run returns nil only after ctx has ended. The engine would take an earlier nil for the end of a
// shovel, and delete the record.
func (d *driver) run(ctx context.Context) error {
	for {
		r, err := d.read()
		switch {
		case errors.Is(err, errReplaced), err == nil && r.Step == apitypes.StepDone:
			<-ctx.Done()
			return nil
		case err != nil:
		case r.Step == apitypes.StepCancel:
			err = d.cancel(ctx, r)
		case r.Step == apitypes.StepMake:
			err = d.make(ctx)
		case r.Phase == phaseCleanUp:
			err = d.cleanUp(ctx, r)
		default:
			err = d.bridge(ctx, r)
		}
		if err != nil && !errors.Is(err, errReplaced) {
			if ctx.Err() == nil {
				d.show("", err.Error())
			}
			return err
		}
	}
}

func (d *driver) read() (*record, error) {
	switch r := readRecord(d.metadata); {
	case r == nil || r.fence != d.fence:
		return nil, errReplaced
	case !r.hasRights:
		return nil, errNoRights
	default:
		return r, nil
	}
}

// change applies a change to the record, unless a request has changed the position since it was read.
func (d *driver) change(ctx context.Context, from position, change func(*record)) error {
	return changeRecord(ctx, d.metadata, d.fence, "", func(r *record) error {
		if r.position == from {
			change(r)
		}
		return nil
	})
}

// remark adds texts to the status for the rest of the migration.
func (d *driver) remark(ctx context.Context, texts ...string) error {
	return changeRecord(ctx, d.metadata, d.fence, "", func(r *record) error {
		r.addRemarks(texts...)
		return nil
	})
}

// show sets the texts of the status. A migration with a problem counts as a link that is down.
func (d *driver) show(waiting, problem string) {
	if problem == "" {
		d.attempt.Running(false)
	} else {
		d.attempt.Failed(problem)
	}
	d.live.Lock()
	defer d.live.Unlock()
	d.live.waiting, d.live.problem = waiting, problem
}

func (d *driver) setWorkers(w *workers) {
	d.live.Lock()
	defer d.live.Unlock()
	d.live.workers = w
}

func (d *driver) make(ctx context.Context) error {
	made, leftOut, err := makeDefinitions(ctx, d.session)
	if err != nil {
		return fmt.Errorf("copying the definitions: %w", err)
	}
	return changeRecord(ctx, d.metadata, d.fence, "", func(r *record) error {
		if next := r.position; next.Step == apitypes.StepMake {
			next.Step, r.Made = apitypes.StepBridge, made
			r.advanceTo(next)
			r.addLeftOut(leftOut)
		}
		return nil
	})
}

// bridge runs the workers from the step bridge to the end of the last drain.
func (d *driver) bridge(ctx context.Context, r *record) error {
	if r.isLockingOut() {
		if err := d.prepareLockOut(ctx); err != nil {
			return err
		}
	}
	d.show("", "")
	d.setMode(r.mode())
	w := startWorkers(ctx, d.session)
	d.setWorkers(w)
	defer d.setWorkers(nil)
	defer func() { _ = w.stop(ctx) }() // If the write fails, the stored bound of extra copies still holds.
	if err := d.follow(ctx, w, r.isLockingOut()); err != nil {
		return err
	}
	return w.stop(ctx)
}

// follow applies the steps to each new survey. It returns nil when the workers must stop.
func (d *driver) follow(ctx context.Context, w *workers, lockingOut bool) error {
	var watching *watch
	var watched mode
	for locked, finishing := false, false; ; {
		r, err := d.read()
		if err != nil || r.Phase != phaseLastDrain || r.Step == apitypes.StepCancel || r.isLockingOut() != lockingOut {
			return err
		}
		d.setMode(r.mode())
		if r.Step == apitypes.StepFinish && !finishing {
			finishing, watching = true, nil
		}
		queues, complete := w.figures()
		bridged := factsOf(&survey{mode: r.mode()}, queues, complete)
		switch {
		case lockingOut && !locked && bridged.uncounted == "":
			locked, watching, err = true, nil, d.lockOut(ctx, r)
		case locked && !complete:
			locked, err = false, d.unlock(ctx, d.isNeededByBridges)
		}
		if err != nil {
			return err
		}
		if watching == nil || watched != r.mode() {
			watching, watched = &watch{began: time.Now(), passed: bridged.passed}, r.mode()
			d.show("", "")
		}
		if v := w.surveyed.Load(); v != nil && v.mode == watched {
			if err := d.decide(ctx, r, watching, v, factsOf(v, queues, complete)); err != nil {
				return err
			}
		}
		if err := base.Sleep(ctx, d.timing.Poll); err != nil {
			return err
		}
	}
}

// decide stores the position that follows from the facts.
func (d *driver) decide(ctx context.Context, r *record, watching *watch, v *survey, f facts) error {
	next, waiting := r.position, ""
	switch {
	case r.Step == apitypes.StepFinish && r.Links:
		return d.handOver(ctx, r, v)
	case r.bridgesMessages():
		next, waiting = watching.next(r.position, f, d.timing.Quiet)
	case r.Step == apitypes.StepFinish:
		next.Phase = phaseCleanUp
	default:
		next.Step = apitypes.StepReady
	}
	switch {
	case v.err != nil:
		d.show("", v.err.Error())
	case waiting == v.down:
		d.show("", v.down)
	default:
		d.show(waiting, v.down)
	}
	if next == r.position {
		return d.followVhosts(ctx, r, v)
	}
	if next.Step != r.Step {
		d.logger.Info("the migration goes to another step", "step", next.Step, "back", next.Back)
	}
	return d.change(ctx, r.position, func(r *record) {
		r.advanceTo(next)
		if next.Phase == phaseCleanUp && f.remaining != "" && r.bridgesMessages() {
			r.addRemarks("messages may have stayed at " + leavingSide(r.Back) + ": " + f.remaining)
		}
	})
}

// followVhosts adds the old broker's new vhosts to the migration, once this cluster has them too. It
// removes the deleted vhosts, whose bridges could never connect again. The engine then restarts the link.
func (d *driver) followVhosts(ctx context.Context, r *record, v *survey) error {
	var all []string
	d.metadata.View(func(s *topology.State) {
		for _, vhost := range v.vhosts {
			if _, exists := s.Vhost(vhost); exists || slices.Contains(r.Vhosts, vhost) {
				all = append(all, vhost)
			}
		}
	})
	if len(all) == 0 || slices.Equal(all, r.Vhosts) || len(encode(all))+len(encode(r.Source)) > maxSourceBytes {
		return nil
	}
	return d.change(ctx, r.position, func(r *record) {
		for _, vhost := range r.Vhosts {
			if !slices.Contains(all, vhost) {
				r.addRemarks(fmt.Sprintf("vhost '%s' left the migration, because the old broker stopped listing it", vhost))
			}
		}
		r.Vhosts = all
	})
}
