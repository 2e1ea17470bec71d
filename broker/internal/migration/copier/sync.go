package copier

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// retryRounds is the number of rounds after which Sync tries a refused object again.
const retryRounds = 30

// Sync does one round of copying. Queues, exchanges and bindings go in both directions. Vhosts, users,
// permissions and policies come only from the old broker. A change of an existing object is not copied,
// and neither is a deletion. An unbinding is copied in the second round that sees it.
//
// Sync returns everything that is left out at present, apart from refusals that an earlier round has
// returned. After an error, the next round goes on. REQUIRES: Make has succeeded, on any broker.
func (c *Copier) Sync(ctx context.Context) ([]httpapi.LeftOut, error) {
	old, err := c.read(ctx)
	if err != nil {
		return nil, err
	}
	if c.known == nil {
		c.stored = c.config.Load()
		c.known = decodeMemory(c.stored)
	}
	there := inventoryOf(old.file)
	d := compare(there, c.here(), old.live, c.known, c.missing)
	c.known, c.missing = d.known, d.missing
	c.round++
	maps.DeleteFunc(c.refused, func(_ fingerprint, round int) bool { return c.round-round >= retryRounds })
	for _, work := range []inventory{d.here.add, d.old.add, d.old.unbind} {
		maps.DeleteFunc(work, func(o object, _ any) bool { return c.refused[o.fingerprint()] != 0 })
	}
	refusedHere, errHere := c.addHere(ctx, old, d.here.add)
	refusedThere, errThere := c.changeOld(ctx, there, d)
	leftOut := slices.Concat(old.file.LeftOut, refusedHere, refusedThere)
	return leftOut, errors.Join(errHere, errThere, c.unbindHere(ctx, d.here.unbind), c.store(ctx))
}

// addHere imports the old broker's new objects, and returns those that this cluster refuses.
func (c *Copier) addHere(ctx context.Context, old *adapted, add inventory) ([]httpapi.LeftOut, error) {
	if len(add) == 0 {
		return nil, nil
	}
	done, err := c.importPart(ctx, partOf(old.file, add), old, false)
	if err != nil {
		return nil, fmt.Errorf("copy new definitions to this cluster: %w", err)
	}
	here := c.here()
	for o := range add {
		if here[o] != nil {
			c.known[o.fingerprint()] = shared
		} else {
			c.refused[o.fingerprint()] = c.round
		}
	}
	if done.Made > 0 {
		c.config.Logger.Info("the migration copied new definitions from the old broker", "number", done.Made)
	}
	return done.LeftOut, nil
}

func (c *Copier) unbindHere(ctx context.Context, unbind inventory) error {
	if len(unbind) == 0 {
		return nil
	}
	ops := raftgroup.TakeOps()
	for _, b := range unbind {
		var err error
		if ops, err = topology.AppendUnbind(ops, b.(*topology.Binding)); err != nil {
			return err
		}
	}
	if _, err := c.config.Metadata.Change(ctx, ops); err != nil {
		return fmt.Errorf("copy unbindings to this cluster: %w", err)
	}
	for o := range unbind {
		delete(c.known, o.fingerprint()) // If a client binds again, that binding is new.
	}
	c.config.Logger.Info("the migration copied unbindings from the old broker", "number", len(unbind))
	return nil
}
