package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/links"
	"github.com/mirrormq/mirrormq/broker/internal/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// This file ends a migration: it holds the phases of the step finish, and the step cancel.

// removeTimeout limits the removal of one vhost's helper objects.
const removeTimeout = 30 * time.Second

const notLockedOut = "clients can still connect to the old broker, so switch it off soon: "

// locksOut reports whether the step finish closes the old broker to clients. A migration of definitions
// alone does not, because the messages are still there.
func (r *record) locksOut() bool { return !r.Back && r.bridgesMessages() }

// lockOutUsers refuses new connections of the old broker's users. The migration's own user follows
// in driver.close, because the bridges may have to connect again. For the same reason, selected vhosts
// are locked only there.
func (d *driver) lockOutUsers(ctx context.Context, r *record) error {
	if !r.locksOut() || len(r.Source.Vhosts) > 0 {
		return nil
	}
	users, err := d.old.Users(ctx)
	for _, user := range users {
		if err == nil && !d.logsInAs(user) {
			err = d.old.LockOutUser(ctx, user)
		}
	}
	if errors.Is(err, oldbroker.ErrUnavailable) {
		return changeRecord(ctx, d.metadata, d.fence, "", func(r *record) error {
			r.addRemarks(notLockedOut + "the migration can't set limits there")
			return nil
		})
	}
	return prefixed("locking the users out of the old broker", err)
}

// cleanUp removes the helper objects, and makes the links that the step make has held back.
func (d *driver) cleanUp(ctx context.Context, r *record) error {
	d.show("the helper objects are being removed", "")
	remarks := d.removeHelpers(ctx)
	var leftOut []string
	if !r.Back {
		var err error
		if leftOut, err = makeHeldBack(ctx, d.session); err != nil && !r.Forced {
			return fmt.Errorf("making the shovels and federation links: %w", err)
		} else if err != nil {
			remarks = append(remarks, "the shovels and federation links were not made: "+err.Error())
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return d.change(ctx, r.position, func(r *record) {
		r.Phase = phaseClose
		r.addLeftOut(leftOut)
		r.addRemarks(remarks...)
	})
}

// removeHelpers returns a text for each vhost in which helper objects may remain.
func (d *driver) removeHelpers(ctx context.Context) (remarks []string) {
	if len(d.source.URIs) == 0 {
		return nil
	}
	for _, vhost := range d.vhosts {
		limited, cancel := context.WithTimeout(ctx, removeTimeout)
		if err := d.guard(func() error { return newBridges(d.session, vhost).CleanUp(limited) }); err != nil {
			remarks = append(remarks, fmt.Sprintf("objects named %s* may remain in vhost '%s': %v", helperPrefix, vhost, err))
		}
		cancel()
	}
	return remarks
}

// close locks the remaining clients out, and erases the secrets.
func (d *driver) close(ctx context.Context, r *record) error {
	var remarks []string
	if r.locksOut() {
		switch err := d.lockOutTheRest(ctx); {
		case errors.Is(err, oldbroker.ErrUnavailable):
			remarks = append(remarks, notLockedOut+"the migration can't set limits there")
		case err != nil && r.Forced && ctx.Err() == nil:
			remarks = append(remarks, notLockedOut+err.Error())
		case err != nil:
			return fmt.Errorf("locking the clients out of the old broker: %w", err)
		}
		if clients, _, _ := d.clients(ctx, false); len(clients) > 0 { // An unknown number is no reason to stay.
			remarks = append(remarks, clientsRemain(len(clients), false)+", and their messages stay there")
		}
	}
	r.addRemarks(remarks...)
	r.moveTo(position{Step: httpapi.StepDone, Back: r.Back})
	r.Source = httpapi.MigrationSource{Ordered: r.Source.Ordered}
	notes := make(map[string]string)
	d.metadata.View(func(s *topology.State) {
		for name := range s.MigrationValues() {
			if strings.HasPrefix(name, notePrefix) {
				notes[name] = ""
			}
		}
	})
	// One commit ends the migration and erases the notes. If a request comes between, this phase runs again.
	d.logger.Info("the migration is done", "back", r.Back)
	return commit(ctx, d.metadata, appendValues(topology.AppendSwapMigration(nil, d.fence, r.stored.Value, encode(r), ""), d.fence, notes))
}

func (d *driver) lockOutTheRest(ctx context.Context) error {
	for _, vhost := range d.source.Vhosts {
		if err := d.old.LockOutVhost(ctx, vhost); err != nil {
			return err
		}
	}
	if len(d.source.Vhosts) > 0 {
		return nil
	}
	users, err := d.old.Users(ctx)
	for _, user := range users {
		if err == nil && d.logsInAs(user) {
			err = d.old.LockOutUser(ctx, user)
		}
	}
	return err
}

// cancel removes the helper objects if it can, and forgets the migration.
func (d *driver) cancel(ctx context.Context) error {
	d.show("the helper objects are being removed", "")
	limited, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	for _, remark := range d.removeHelpers(limited) {
		d.logger.Warn("the cancelled migration could not clean up", "problem", remark)
	}
	return forget(ctx, d.metadata, d.fence)
}

func prefixed(prefix string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", prefix, err)
}

// logsInAs reports whether a URI of the old broker names the user.
func (s *session) logsInAs(user string) bool {
	return slices.ContainsFunc(s.source.URIs, func(uri string) bool {
		remote, err := links.ParseRemote(uri)
		if err != nil {
			return false
		}
		name, _ := remote.Login()
		return name == user
	})
}
