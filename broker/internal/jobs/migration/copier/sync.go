package copier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// retryRounds is the number of rounds after which Sync tries a refused object again.
const retryRounds = 30

// refusal records in which round, and why, a side has refused an object.
type refusal struct {
	round int
	why   apitypes.LeftOut
}

func (c *Copier) refuse(o object, reason string) {
	c.refused[o.fingerprint()] = refusal{c.round, apitypes.LeftOut{Kind: o.kind, Vhost: o.vhost, Name: o.name, Reason: reason}}
}

// Sync does one round of copying. Queues, exchanges and bindings go in both directions. Vhosts, users,
// permissions and policies come only from the old broker. A change of an existing object is not copied,
// and neither is a deletion, except as twins.go says. An unbinding is copied in the second round that sees it.
//
// Sync returns the differences that it leaves, and the objects that it can't copy at present. After an
// error, the next round goes on.
// REQUIRES: Make has succeeded, on any broker.
func (c *Copier) Sync(ctx context.Context) ([]apitypes.LeftOut, error) {
	old, err := c.read(ctx)
	if err != nil {
		return nil, err
	}
	c.load()
	all, here := inventoryOf(old.file), c.here()
	there, ended := all, c.endedQueues()
	if old.live { // A file would bring the twins back.
		there, here = there.without(ended), here.without(ended)
	}
	differences := c.differences(old, there, here)
	d := compare(there, here, old.live, c.known, c.missing)
	c.known, c.missing = d.known, d.missing
	c.round++
	maps.DeleteFunc(c.refused, func(_ fingerprint, r refusal) bool { return c.round-r.round >= retryRounds })
	for _, work := range []inventory{d.here.add, d.old.add, d.old.unbind} {
		maps.DeleteFunc(work, func(o object, _ any) bool { return c.refused[o.fingerprint()].round != 0 })
	}
	err = errors.Join(c.addHere(ctx, old, d.here.add), c.changeOld(ctx, d), c.unbindHere(ctx, d.here.unbind), c.desert(ctx, d.deserted))
	last := c.store(ctx)
	if last == nil {
		last = c.deleteTwins(ctx, ended, all)
	}
	return append(differences, c.notCopied(old.file.LeftOut)...), errors.Join(err, last)
}

// notCopied returns the refused objects, and those omissions that are new since the first round.
func (c *Copier) notCopied(omitted []apitypes.LeftOut) (list []apitypes.LeftOut) {
	if c.listed == nil {
		c.listed = make(map[apitypes.LeftOut]bool)
		for _, one := range omitted {
			c.listed[one] = true
		}
	}
	for _, one := range omitted {
		if !c.listed[one] && one.Setting != topology.MaxConnections { // The finish itself sets that limit.
			list = append(list, one)
		}
	}
	for _, r := range c.refused {
		list = append(list, r.why)
	}
	base.Sort(list, func(a, b apitypes.LeftOut) int { return cmp.Compare(a.String(), b.String()) })
	return list
}

// addHere imports the old broker's new objects.
func (c *Copier) addHere(ctx context.Context, old *adapted, add inventory) error {
	if len(add) == 0 {
		return nil
	}
	done, err := c.importPart(ctx, partOf(old.file, add), old, false)
	if err != nil {
		return fmt.Errorf("copy new definitions to this cluster: %w", err)
	}
	here, reasons := c.here(), make(map[object]string)
	for _, one := range done.LeftOut {
		reasons[object{kind: one.Kind, vhost: one.Vhost, name: one.Name}] = one.Reason
	}
	for o := range add {
		if here[o] != nil {
			c.known[o.fingerprint()] = shared
		} else {
			c.refuse(o, cmp.Or(reasons[object{kind: o.kind, vhost: o.vhost, name: o.name}], "this cluster refuses it"))
		}
	}
	if done.Made > 0 {
		c.config.Logger.Info("the migration copied new definitions from the old broker", "number", done.Made)
	}
	return nil
}

// desert makes auto-delete queues wait for a consumer, as if their last one had gone with its broker. That consumer
// has left the old broker, and may be on its way here.
func (c *Copier) desert(ctx context.Context, queues []*topology.Queue) error {
	for _, q := range queues {
		if err := c.config.Metadata.Expiries.NoteConsumer(ctx, q.Vhost, q.Name); err != nil {
			return fmt.Errorf("queue '%s' in vhost '%s' has ended at the old broker, and may stay in this cluster: %w", q.Name, q.Vhost, err)
		}
	}
	return nil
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
	if err := c.change(ctx, ops); err != nil {
		return fmt.Errorf("copy unbindings to this cluster: %w", err)
	}
	for o := range unbind {
		delete(c.known, o.fingerprint()) // If a client binds again, that binding is new.
	}
	c.config.Logger.Info("the migration copied unbindings from the old broker", "number", len(unbind))
	return nil
}
