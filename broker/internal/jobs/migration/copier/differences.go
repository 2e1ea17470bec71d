package copier

import (
	"cmp"
	"reflect"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// differences lists the changes and deletions that Sync does not copy, and that affect logins or messages.
// Users and their rights come first.
func (c *Copier) differences(export *adapted, atOldBroker, inCluster inventory) (list []apitypes.LeftOut) {
	if !export.live {
		return nil
	}
	add := func(o object, reason string) {
		list = append(list, apitypes.LeftOut{Kind: o.kind, Vhost: o.vhost, Name: o.name, Reason: reason})
	}
	federating := inventoryOf(export.links)
	for o, mine := range inCluster {
		was, remembered := c.known[o.fingerprint()]
		b, isBinding := mine.(*topology.Binding)
		x, _ := mine.(*topology.Exchange)
		switch {
		case federating[o] != nil && differenceOf(federating[o], mine) == "": // The finish has added the federation settings.
		case atOldBroker[o] != nil:
			if reason := differenceOf(atOldBroker[o], mine); reason != "" {
				add(o, reason)
			}
		case !remembered, x != nil && x.AutoDelete, isAutoDeleteQueue(mine), isAccess(o) && o.name == c.config.Owner:
		case !isBinding && was == shared:
			add(o, "the old broker no longer lists it, but it stays in this cluster")
		case isBinding && was == local && atOldBroker.canBind(b):
			add(o, "only this cluster binds it to '"+b.Source+"', so it misses the messages that are published at the old broker")
		}
	}
	for o, theirs := range atOldBroker {
		was, remembered := c.known[o.fingerprint()]
		if o.kind == queueKind && !isAutoDeleteQueue(theirs) && inCluster[o] == nil && remembered && was == shared {
			add(o, "it was deleted in this cluster, so it misses the messages that are published here")
		}
	}
	rank := map[string]int{userKind: -3, permissionKind: -2, topicKind: -1}
	base.Sort(list, func(a, b apitypes.LeftOut) int {
		return cmp.Or(cmp.Compare(rank[a.Kind], rank[b.Kind]), cmp.Compare(a.String(), b.String()))
	})
	return list
}

func isAutoDeleteQueue(definition any) bool {
	q, isQueue := definition.(*topology.Queue)
	return isQueue && q.AutoDelete
}

func isAccess(o object) bool {
	return o.kind == userKind || o.kind == permissionKind || o.kind == topicKind
}

// differenceOf says how two versions of a user, a permission or a policy differ, or returns "".
func differenceOf(atOldBroker, inCluster any) string {
	switch inCluster := inCluster.(type) {
	case *definitions.User:
		// The same password has different hashes if it was set on each side. Nobody can tell that from a change.
		if u := atOldBroker.(*definitions.User); u.Password == nil && !sameLogin(&u.User, &inCluster.User) {
			return "its password hash or its tags differ between the two sides"
		}
	case *policies.Policy:
		if !inCluster.SameAs(*atOldBroker.(*policies.Policy)) {
			return "it differs between the two sides"
		}
	case *users.Permission, *users.TopicPermission:
		if !reflect.DeepEqual(atOldBroker, inCluster) {
			return "it differs between the two sides"
		}
	}
	return ""
}
