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
// and neither is a deletion, except that of an ended MQTT session's queue. An unbinding is copied in the second
// round that sees it.
//
// Sync returns the differences that it leaves, and the objects that it can't copy at present. After an
// error, the next round goes on.
// REQUIRES: Make has succeeded, on any broker.
func (c *Copier) Sync(ctx context.Context) ([]apitypes.LeftOut, error) {
	export, err := c.read(ctx)
	if err != nil {
		return nil, err
	}
	c.load()
	exported, inCluster := inventoryOf(export.file), c.clusterInventory()
	atOldBroker := exported
	ended := c.endedQueues()
	if export.live { // A file goes on listing the ended queues, so forgetting them would bring them back.
		atOldBroker, inCluster = atOldBroker.without(ended), inCluster.without(ended)
	}
	differences := c.differences(export, atOldBroker, inCluster)
	copyErr := c.carryOut(ctx, export, c.plan(atOldBroker, inCluster, export.live))

	// The stored memory must have forgotten the ended queues before they are deleted at the old broker.
	cleanUpErr := c.store(ctx)
	if cleanUpErr == nil {
		cleanUpErr = c.deleteEndedQueues(ctx, ended, exported)
	}
	return append(differences, c.notCopied(export.file.LeftOut)...), errors.Join(copyErr, cleanUpErr)
}

// plan begins a round, and returns its work. That leaves out the objects which a side has refused lately.
func (c *Copier) plan(atOldBroker, inCluster inventory, live bool) *difference {
	d := compare(atOldBroker, inCluster, live, c.known, c.missing)
	c.known, c.missing = d.known, d.missing
	c.round++
	maps.DeleteFunc(c.refused, func(_ fingerprint, r refusal) bool { return c.round-r.round >= retryRounds })
	for _, work := range []inventory{d.cluster.add, d.oldBroker.add, d.oldBroker.unbind} {
		maps.DeleteFunc(work, func(o object, _ any) bool { return c.refused[o.fingerprint()].round != 0 })
	}
	return d
}

// carryOut does the work of a round. A step that fails does not keep the later ones from running.
func (c *Copier) carryOut(ctx context.Context, export *adapted, d *difference) error {
	return errors.Join(
		c.addToCluster(ctx, export, d.cluster.add),
		c.changeOldBroker(ctx, d), // This step may take unbindings out of the next one.
		c.unbindInCluster(ctx, d.cluster.unbind),
		c.startAutoDelete(ctx, d.autoDeleted),
	)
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

// addToCluster imports the old broker's new objects.
func (c *Copier) addToCluster(ctx context.Context, export *adapted, add inventory) error {
	if len(add) == 0 {
		return nil
	}
	done, err := c.importPart(ctx, partOf(export.file, add), export, false)
	if err != nil {
		return fmt.Errorf("copy new definitions to this cluster: %w", err)
	}
	inCluster, reasons := c.clusterInventory(), make(map[object]string)
	for _, one := range done.LeftOut {
		reasons[object{kind: one.Kind, vhost: one.Vhost, name: one.Name}] = one.Reason
	}
	for o := range add {
		if inCluster[o] != nil {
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

// startAutoDelete makes auto-delete queues wait for a consumer, as if their last one had gone with its broker. That
// consumer has left the old broker, and may be on its way here.
func (c *Copier) startAutoDelete(ctx context.Context, queues []*topology.Queue) error {
	for _, q := range queues {
		if err := c.config.Metadata.Expiries.NoteConsumer(ctx, q.Vhost, q.Name); err != nil {
			return fmt.Errorf("queue '%s' in vhost '%s' has ended at the old broker, and may stay in this cluster: %w", q.Name, q.Vhost, err)
		}
	}
	return nil
}

func (c *Copier) unbindInCluster(ctx context.Context, unbind inventory) error {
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
