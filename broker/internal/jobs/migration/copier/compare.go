package copier

import (
	"maps"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// changes lists the work of one round on one side.
// doubted holds the bindings that the other side lacks. Those that it lacked before are in unbind too.
type changes struct{ add, doubted, unbind inventory }

// difference is the result of comparing both sides.
type difference struct {
	oldBroker, cluster changes
	known              memory               // replaces the memory
	missing            map[fingerprint]bool // replaces Copier.missing
	autoDeleted        []*topology.Queue    // this cluster's auto-delete queues that have just ended at the old broker
}

// compare decides what to copy. live is Export.Live, and missing comes from the previous round.
//
//	object is on   memory   result
//	both sides     any      remembered as shared
//	neither side   any      forgotten
//	one side       none     added to the other side
//	one side       local    nothing
//	one side       shared   nothing, except that a binding is removed from that side too
//
// An auto-delete queue ends on each side by itself, but a copy that never gets a consumer would stay and fill up. So
// such a queue is copied only to this cluster, for as long as the old broker has it.
func compare(atOldBroker, inCluster inventory, live bool, known memory, missing map[fingerprint]bool) *difference {
	d := &difference{
		oldBroker: changes{inventory{}, inventory{}, inventory{}}, cluster: changes{inventory{}, inventory{}, inventory{}},
		known: make(memory, len(known)), missing: make(map[fingerprint]bool),
	}
	for _, side := range []struct {
		has, other   inventory
		mine, theirs *changes
		isCluster    bool
	}{{atOldBroker, inCluster, &d.oldBroker, &d.cluster, false}, {inCluster, atOldBroker, &d.cluster, &d.oldBroker, true}} {
		for o, definition := range side.has {
			f := o.fingerprint()
			was, remembered := known[f]
			b, isBinding := definition.(*topology.Binding)
			switch {
			case side.other[o] != nil:
				d.known[f] = shared
			case isAutoDeleteQueue(definition) && side.isCluster:
				if live && remembered && was == shared {
					d.autoDeleted = append(d.autoDeleted, definition.(*topology.Queue))
				}
			case isAutoDeleteQueue(definition) && live:
				side.theirs.add[o] = definition
			case !remembered || (was == local && !side.isCluster):
				if !side.isCluster || (isRouting(o) && atOldBroker[object{kind: vhostKind, name: o.vhost}] != nil) {
					side.theirs.add[o] = definition
				}
			case was == local || !isBinding || !live:
				d.known[f] = was
			case !side.other.canBind(b):
				// The binding went with its queue or exchange. Forget it, so that it is copied if that object returns.
			case side.has.hasAutoDeleteSource(b):
				d.known[f] = was // The exchange would go with its last binding, and its publishers would fail.
			default:
				side.mine.doubted[o] = definition
				// One list may be older than the other, so wait for a second round.
				d.known[f], d.missing[f] = shared, true
				if missing[f] {
					side.mine.unbind[o] = definition
				}
			}
		}
	}
	d.oldBroker.dropUnbindable(atOldBroker, live)
	d.cluster.dropUnbindable(inCluster, true)
	return d
}

// isRouting reports whether AMQP clients can declare the object. Only such objects go to the old broker.
func isRouting(o object) bool {
	return o.kind == queueKind || o.kind == exchangeKind || o.kind == bindingKind
}

// dropUnbindable drops the new bindings whose source or destination the side neither has nor gets. If the
// side's inventory is not complete, only the broker can tell.
func (c *changes) dropUnbindable(has inventory, complete bool) {
	if !complete || len(c.add) == 0 {
		return
	}
	after := maps.Clone(has)
	maps.Copy(after, c.add)
	maps.DeleteFunc(c.add, func(_ object, definition any) bool {
		b, isBinding := definition.(*topology.Binding)
		return isBinding && !after.canBind(b)
	})
}
