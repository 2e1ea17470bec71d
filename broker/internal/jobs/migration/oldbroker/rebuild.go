package oldbroker

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// optionalLists are the lists that need a tag. Definitions without them are still useful.
var optionalLists = []struct {
	path, section string
	adminOnly     bool
	component     string // if set, an export holds each object as a parameter of this component
}{
	{path: "users", section: "users", adminOnly: true},
	{path: "permissions", section: "permissions", adminOnly: true},
	{path: "topic-permissions", section: "topic_permissions", adminOnly: true},
	{path: "global-parameters", section: "global_parameters", adminOnly: true},
	{path: "policies", section: "policies"},
	{path: "parameters", section: "parameters"},
	{path: "operator-policies", section: "parameters", component: "operator_policy"},
	{path: "vhost-limits", section: "parameters", component: "vhost-limits"},
}

// rebuild makes definitions from the API's lists. It also returns the names of the refused lists.
func (c *Client) rebuild(ctx context.Context, me *account) (s sections, unread []string, err error) {
	if s, err = c.rebuildObjects(ctx); err != nil {
		return nil, nil, err
	}
	overview, err := c.get(ctx, "overview", nil)
	if err != nil && !errors.Is(err, ErrUnavailable) {
		return nil, nil, err
	}
	s[lavinMQKey] = overview.Get(lavinMQKey).Array()
	for _, list := range optionalLists {
		objects, err := []gjson.Result(nil), ErrUnavailable
		if !list.adminOnly || me.isAdministrator() {
			objects, err = c.list(ctx, list.path, "")
		}
		if errors.Is(err, ErrUnavailable) {
			unread = append(unread, strings.ReplaceAll(list.path, "-", " "))
			continue
		} else if err != nil {
			return nil, nil, err
		}
		if list.component != "" { // The list of parameters may hold these objects too.
			s["parameters"] = slices.DeleteFunc(s["parameters"], func(p gjson.Result) bool { return p.Get("component").Str == list.component })
			for i, object := range objects {
				objects[i] = asParameter(list.component, object)
			}
		}
		s[list.section] = append(s[list.section], objects...)
	}
	if slices.Contains(unread, "users") { // A permission can't be imported without its user.
		s["permissions"], s["topic_permissions"] = nil, nil
	}
	return s, unread, nil
}

// asParameter converts an operator policy or the limits of a vhost.
func asParameter(component string, object gjson.Result) gjson.Result {
	name, value := "limits", tableOf(object.Get("value"))
	if component == "operator_policy" {
		name, value = object.Get("name").Str, tableOf(object.Get("{pattern,definition,priority,apply-to}"))
	}
	return objectOf(map[string]any{"vhost": object.Get("vhost").Str, "component": component, "name": name, "value": value})
}

// rebuildObjects reads vhosts, exchanges, queues and bindings. Like an export, it omits the predeclared
// exchanges and the exclusive queues.
func (c *Client) rebuildObjects(ctx context.Context) (sections, error) {
	vhosts, err := c.list(ctx, "vhosts", "name,description,tags,default_queue_type")
	if err != nil {
		return nil, err
	}
	s := sections{"vhosts": vhosts}
	exchanges, err := c.Exchanges(ctx)
	if err != nil {
		return nil, err
	}
	// The lists are read at different times, so a binding may name an unknown object. Such a binding is dropped.
	bindings, err := c.Bindings(ctx)
	if err != nil {
		return nil, err
	}
	queues, err := c.Queues(ctx)
	if err != nil {
		return nil, err
	}
	known := map[string]map[apitypes.QueueName]bool{"exchange": {}, "queue": {}}
	for _, x := range exchanges {
		known["exchange"][x.QueueName] = true
		if x.Name != "" && !strings.HasPrefix(x.Name, "amq.") {
			s["exchanges"] = append(s["exchanges"], objectOf(map[string]any{
				"vhost": x.Vhost, "name": x.Name, "type": x.Type, "durable": x.Durable, "auto_delete": x.AutoDelete, "internal": x.Internal, "arguments": x.Arguments,
			}))
		}
	}
	for _, q := range queues {
		if known["queue"][q.QueueName] = !q.Exclusive && !strings.HasPrefix(q.Name, delayPrefix); !known["queue"][q.QueueName] {
			continue
		}
		if q.Type != "classic" { // The type may come from the vhost's default.
			q.Arguments["x-queue-type"] = q.Type
		}
		s["queues"] = append(s["queues"], objectOf(map[string]any{
			"vhost": q.Vhost, "name": q.Name, "durable": q.Durable, "auto_delete": q.AutoDelete, "arguments": q.Arguments,
		}))
	}
	for _, b := range bindings {
		if known["exchange"][apitypes.QueueName{Vhost: b.Vhost, Name: b.Source}] && known[b.DestinationType][apitypes.QueueName{Vhost: b.Vhost, Name: b.Destination}] {
			s["bindings"] = append(s["bindings"], objectOf(map[string]any{
				"vhost": b.Vhost, "source": b.Source, "destination": b.Destination, "destination_type": b.DestinationType, "routing_key": b.RoutingKey, "arguments": b.Arguments,
			}))
		}
	}
	return s, nil
}
