package eventexchange

import (
	"cmp"
	"maps"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// usualSize is about the size of an event, in bytes.
const usualSize = 1 << 10

// OnChanges takes this broker's changes of the topology.
func (x *Exchange) OnChanges(events []topology.Event) {
	for i := range events {
		e := &events[i]
		if e.Kind == topology.VhostCreated && e.Name == x.Vhost {
			x.Runtime.Spawn(x.redeclare)
		}
		if x.Publisher.HasRoom(usualSize) {
			x.publish(e.Kind, x.headersOf(e))
		} else {
			x.Publisher.Skip(x.destination(), 1)
		}
	}
}

func (x *Exchange) headersOf(e *topology.Event) amqp.Table {
	headers := objectHeaders(e.Object)
	x.describeNew(e, headers)
	headers[actingUser] = cmp.Or(e.By.User, internalUser)
	if e.Vhost != "" {
		headers["vhost"] = e.Vhost
	}
	switch subject := e.Kind[:strings.LastIndexByte(e.Kind, '.')]; subject {
	case "binding":
	case "permission", "topic.permission":
		headers["user"] = e.Name
	case "user.limits":
		headers["name"], headers["username"] = "limits", e.Name
	case "vhost.limits":
		headers["name"] = "limits"
	default:
		headers["name"] = e.Name
	}
	return headers
}

// describeNew adds the headers of a new object that its record lacks.
func (x *Exchange) describeNew(e *topology.Event, headers amqp.Table) {
	switch e.Kind {
	case topology.QueueCreated:
		leader, members := x.Place(e.Object.(*topology.Queue).Group)
		headers["leader"], headers["members"] = leader, list(members)
	case topology.ExchangeCreated:
		headers["policy"] = ""
		x.Topology.View(func(s *topology.State) {
			if applied := s.ExchangePolicies(e.Vhost, e.Name); applied != nil {
				headers["policy"] = applied.Policy
			}
		})
	case topology.VhostCreated: // Later changes set these.
		headers["tracing"], headers["protected_from_deletion"] = false, false
	}
}

func objectHeaders(object any) amqp.Table {
	headers := amqp.Table{}
	switch o := object.(type) {
	case *topology.Queue:
		return amqp.Table{
			"type": queueType(o), "durable": o.Durable, "auto_delete": o.AutoDelete, "exclusive": o.Exclusive, "arguments": typedTable(o.Arguments),
		}
	case *topology.Exchange:
		return amqp.Table{"type": o.Kind, "durable": o.Durable, "auto_delete": o.AutoDelete, "internal": o.Internal, "arguments": typedTable(o.Arguments)}
	case topology.Binding:
		return amqp.Table{
			"source_name": o.Source, "source_kind": "exchange", "routing_key": o.RoutingKey, "arguments": typedTable(o.Arguments),
			"destination_name": o.Destination, "destination_kind": either(o.ToExchange, "exchange", "queue"),
		}
	case topology.Vhost:
		return amqp.Table{"description": o.Description, "tags": list(o.Tags), "default_queue_type": o.QueueType("")}
	case amqp.Table:
		maps.Copy(headers, o)
	case topology.Tags:
		return amqp.Table{"tags": list(o)}
	case users.Permission:
		return amqp.Table{"configure": o.Configure, "write": o.Write, "read": o.Read}
	case users.TopicPermission:
		return amqp.Table{"exchange": o.Exchange, "write": o.Write, "read": o.Read}
	case policies.Policy:
		return amqp.Table{"pattern": o.Pattern, "definition": o.Definition, "priority": o.Priority, "apply-to": o.ApplyTo}
	case policies.Overrides:
		return amqp.Table{"overrides": amqp.Table(o)}
	case topology.QueuePolicy:
		if o.Policy != nil {
			headers = objectHeaders(*o.Policy)
		}
		headers["type"] = queueType(o.Queue)
	case parameters.Parameter:
		return parameterHeaders(o)
	case topology.Limits:
		for name, value := range o {
			headers[name] = value
		}
	}
	return headers
}

func queueType(q *topology.Queue) string { return "rabbit_" + q.Type + "_queue" }

// parameterHeaders shows only the values of links. In other values, the broker can't tell what is secret.
func parameterHeaders(p parameters.Parameter) amqp.Table {
	headers := amqp.Table{"component": cmp.Or(p.Component, either(p.IsGlobal(), "global", "vhost"))}
	if !links.IsComponent(p.Component) {
		return headers
	}
	if value, err := amqpjson.Parse([]byte(links.HideSecrets(p)), nil); err == nil {
		headers["value"] = value
	}
	return headers
}
