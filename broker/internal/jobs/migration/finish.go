package migration

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// This file ends a migration: it holds the phases of the step finish, and the step cancel.

// removeTimeout limits the removal of one vhost's helper objects.
const removeTimeout = 30 * time.Second

// prepareLockOut does the work that needs new connections to the old broker. It can't follow the last
// drain, because a client could slip in together with those connections.
func (d *driver) prepareLockOut(ctx context.Context) error {
	if _, err := d.old.Identify(ctx); err != nil { // The removal must wait while the old broker is down.
		return err
	}
	if err := d.unlock(ctx, d.isNeededByBridges); err != nil { // An earlier attempt may have locked itself out.
		return err
	}
	d.show("the helper objects are being removed", "")
	// A new user that came after the lock-out would bring its limit of 0 to this cluster.
	if err := withCopier(d.session, func(c *copier.Copier) error { syncOnce(ctx, d.session, c); return nil }); err != nil {
		return err
	}
	remarks := d.removeHelpers(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return d.remark(ctx, remarks...)
}

// cleanUp makes the links that the step make has held back. On the way back, it removes the helper objects.
func (d *driver) cleanUp(ctx context.Context, r *record) error {
	var remarks, leftOut []string
	if r.Back {
		d.show("the helper objects are being removed", "")
		remarks = d.removeHelpers(ctx)
	} else {
		d.show("the shovels and federation links are being made", "")
		var err error
		if leftOut, remarks, err = makeHeldBack(ctx, d.session); err != nil && !r.Forced {
			return fmt.Errorf("making the shovels and federation links: %w", err)
		} else if err != nil {
			remarks = append(remarks, "the shovels and federation links were not made: "+err.Error())
		}
		remarks = append(remarks, d.leftAtUpstreams(ctx)...)
	}
	if r.locksOut() {
		v := &survey{mode: r.mode()}
		v.readClients(ctx, d.session)
		if len(v.clients) > 0 { // An unknown number is no reason to stay.
			remarks = append(remarks, clientsRemain(len(v.clients), false)+", and their messages stay there")
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	r.addLeftOut(leftOut)
	r.addRemarks(remarks...)
	return d.close(ctx, r)
}

// removeHelpers returns a text for each vhost in which helper objects may remain.
func (d *driver) removeHelpers(ctx context.Context) (remarks []string) {
	if len(d.source.URIs) == 0 {
		return nil
	}
	for _, vhost := range d.vhosts {
		limited, cancel := context.WithTimeout(ctx, removeTimeout)
		if err := link.Guard(d.logger, func() error { return newBridges(d.session, vhost).CleanUp(limited) }); err != nil {
			remarks = append(remarks, fmt.Sprintf("objects named %s* may remain in vhost '%s': %v", pumps.MigrationPrefix, vhost, err))
		}
		cancel()
	}
	return remarks
}

// close ends the migration, and removes the secrets from the topology. Its log keeps them for a while.
func (d *driver) close(ctx context.Context, r *record) error {
	r.advanceTo(position{Step: apitypes.StepDone, Back: r.Back})
	r.Source = apitypes.MigrationSource{Vhosts: r.Source.Vhosts, Ordered: r.Source.Ordered}
	var ops []byte
	d.metadata.View(func(s *topology.State) { ops = closingOps(s, r) })
	d.logger.Info("the migration is done", "back", r.Back)
	return commit(ctx, d.metadata, ops)
}

// closingOps stores the changed record, and erases the notes. If a request has changed the stored record first, both
// swaps fail, and the notes stay: a cancel needs them to unlock the old broker. Only the deletion of the whole
// migration can depend on the record, so the ops store the other values again.
func closingOps(s *topology.State, r *record) []byte {
	kept := s.Migration().Values()
	maps.DeleteFunc(kept, func(name, _ string) bool { return strings.HasPrefix(name, notePrefix) })
	ops := topology.AppendSwapMigration(nil, r.fence, r.stored.Value, "", "")
	ops = topology.AppendSwapMigration(ops, r.fence, "", encode(r), r.stored.Owner)
	return appendValues(ops, r.fence, kept)
}

// cancel undoes the lock-out and the handover, removes the helper objects if it can, and forgets the
// migration. Only a repeated request may leave the old broker locked, or without its links.
func (d *driver) cancel(ctx context.Context, r *record) error {
	if err := d.unlock(ctx, func(string) bool { return true }); err != nil && !r.Forced {
		return fmt.Errorf("the old broker may still refuse its clients: cancel again to leave it so. The cause: %w", err)
	} else if err != nil {
		d.logger.Warn("the cancelled migration may leave the old broker locked", "err", err)
	}
	if err := d.giveLinksBack(ctx, r.Forced); err != nil && !r.Forced {
		return fmt.Errorf("the old broker does not run its links again yet: cancel again to keep them in this cluster. The cause: %w", err)
	} else if err != nil {
		d.logger.Warn("the cancelled migration leaves the old broker's shovels and federation links in this cluster", "err", err)
	}
	d.show("the helper objects are being removed", "")
	limited, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	for _, remark := range d.removeHelpers(limited) {
		d.logger.Warn("the cancelled migration could not clean up", "problem", remark)
	}
	return forget(ctx, d.metadata, d.fence)
}
