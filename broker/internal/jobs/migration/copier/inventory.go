package copier

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// These are the kinds of objects that Sync compares. They are spelled as in apitypes.LeftOut.
const (
	vhostKind      = "vhost"
	userKind       = "user"
	permissionKind = "permission"
	topicKind      = "topic permission"
	policyKind     = "policy"
	exchangeKind   = "exchange"
	queueKind      = "queue"
	bindingKind    = "binding"
)

// object identifies an object on both sides.
type object struct {
	kind, vhost, name string
	detail            string // the rest of the identity, if the name is not enough
}

func queueNamed(vhost, name string) object { return object{kind: queueKind, vhost: vhost, name: name} }

func exchangeNamed(vhost, name string) object {
	return object{kind: exchangeKind, vhost: vhost, name: name}
}

// inventory holds the objects of one side. The value is a pointer to the object's definition.
type inventory map[object]any

// objectOf returns the identity of a definition, to which v points.
func objectOf(v any) object {
	switch v := v.(type) {
	case *definitions.Vhost:
		return object{kind: vhostKind, name: v.Name}
	case *definitions.User:
		return object{kind: userKind, name: v.Name}
	case *users.Permission:
		return object{kind: permissionKind, vhost: v.Vhost, name: v.User}
	case *users.TopicPermission:
		return object{topicKind, v.Vhost, v.User, v.Exchange}
	case *policies.Policy:
		return object{policyKind, v.Vhost, v.Name, fmt.Sprint(v.Operator)}
	case *topology.Exchange:
		return exchangeNamed(v.Vhost, v.Name)
	case *topology.Queue:
		return queueNamed(v.Vhost, v.Name)
	case *topology.Binding:
		return object{bindingKind, v.Vhost, v.Destination, fmt.Sprintf("%t %q %q %s", v.ToExchange, v.Source, v.RoutingKey, canonical(v.Arguments))}
	}
	panic(fmt.Sprintf("copier: %T is not a definition", v))
}

// canonical returns a table as JSON with sorted keys. An export does not show the width of an integer, so
// the width must not count.
func canonical(table amqp.Table) []byte {
	if len(table) == 0 {
		return nil
	}
	text, err := json.Marshal(table)
	if err != nil { // JSON has no NaN.
		return fmt.Append(nil, table)
	}
	return text
}

func list[T any](in inventory, section []definitions.Defined[T]) {
	for i := range section {
		in[objectOf(&section[i].Is)] = &section[i].Is
	}
}

func inventoryOf(d *definitions.File) inventory {
	in := make(inventory)
	list(in, d.Vhosts)
	list(in, d.Users)
	list(in, d.Permissions)
	list(in, d.TopicPermissions)
	list(in, d.Policies)
	list(in, d.Exchanges)
	list(in, d.Queues)
	list(in, d.Bindings)
	return in
}

// canBind reports whether a side has the source and the destination of a binding.
func (in inventory) canBind(b *topology.Binding) bool {
	hasExchange := func(name string) bool { return isPredeclared(name) || in[exchangeNamed(b.Vhost, name)] != nil }
	if b.ToExchange {
		return hasExchange(b.Source) && hasExchange(b.Destination)
	}
	return hasExchange(b.Source) && in[queueNamed(b.Vhost, b.Destination)] != nil
}

func (in inventory) hasAutoDeleteSource(b *topology.Binding) bool {
	x, _ := in[exchangeNamed(b.Vhost, b.Source)].(*topology.Exchange)
	return x != nil && x.AutoDelete
}

func pick[T any](section []definitions.Defined[T], wanted inventory) []definitions.Defined[T] {
	return slices.DeleteFunc(slices.Clone(section), func(one definitions.Defined[T]) bool { return wanted[objectOf(&one.Is)] == nil })
}

// partOf returns the wanted objects of a file, with the limits of the wanted vhosts and users.
func partOf(d *definitions.File, wanted inventory) *definitions.File {
	part := &definitions.File{
		Vhosts: pick(d.Vhosts, wanted), Users: pick(d.Users, wanted), Permissions: pick(d.Permissions, wanted),
		TopicPermissions: pick(d.TopicPermissions, wanted), Policies: pick(d.Policies, wanted),
		Exchanges: pick(d.Exchanges, wanted), Queues: pick(d.Queues, wanted), Bindings: pick(d.Bindings, wanted),
	}
	for _, l := range d.Limits {
		of := object{kind: vhostKind, name: l.Is.Of.Name}
		if l.Is.Of.User {
			of.kind = userKind
		}
		if wanted[of] != nil {
			part.Limits = append(part.Limits, l)
		}
	}
	return part
}

func define[T any](section *[]definitions.Defined[T], objects ...T) {
	for _, one := range objects {
		*section = append(*section, definitions.Defined[T]{Is: one})
	}
}

// clusterInventory lists the objects of this cluster. It takes O(n) under the topology's read lock.
func (c *Copier) clusterInventory() inventory {
	d := &definitions.File{}
	c.config.Metadata.View(func(s *topology.State) {
		for _, u := range s.Users().All() {
			define(&d.Users, definitions.User{User: *u})
		}
		define(&d.Permissions, s.Users().Permissions()...)
		define(&d.TopicPermissions, s.Users().TopicPermissions()...)
		define(&d.Policies, s.Policies()...)
		for _, v := range s.Vhosts() {
			if len(c.config.Vhosts) > 0 && !slices.Contains(c.config.Vhosts, v.Name) {
				continue
			}
			define(&d.Vhosts, definitions.Vhost{Vhost: v})
			for _, x := range s.Exchanges(v.Name) {
				define(&d.Exchanges, *x)
			}
			for _, q := range s.Queues(v.Name) {
				define(&d.Queues, *q)
			}
			define(&d.Bindings, s.Bindings(v.Name)...)
		}
	})
	dropUncopied(d)
	return inventoryOf(d)
}
