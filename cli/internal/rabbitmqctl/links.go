package rabbitmqctl

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/tidwall/gjson"
)

// RabbitMQ's commands show the links of one node. The commands below show the links of the whole
// cluster, because the cluster chooses which broker runs each link.
var linkCommands = []command{
	{"shovel_status", "", "lists the shovels of the cluster", 0, -1, 0, connected, shovelStatus},
	{"restart_shovel", "[--vhost <vhost>] <name>", "restarts a shovel", 1, 1, 0, connected, restartShovel},
	{"delete_shovel", "[--vhost <vhost>] <name>", "deletes a shovel", 1, 1, 0, connected, deleteShovel},
	{"federation_status", "[--only-down]", "lists the federation links of the cluster", 0, -1, 0, connected, federationStatus},
	{"restart_federation_link", "<link_id>", "restarts a federation link", 1, 1, 0, connected, restartFederationLink},
}

var (
	shovelColumns = parseColumns(`destination=dest_uri destination_address=dest_address destination_exchange=dest_exchange
		destination_exchange_key=dest_exchange_key destination_protocol=dest_protocol destination_queue=dest_queue last_changed=timestamp name
		source=src_uri source_address=src_address source_exchange=src_exchange source_exchange_key=src_exchange_key
		source_protocol=src_protocol source_queue=src_queue state termination_reason=reason type vhost`)
	federationColumns = parseColumns(`error exchange id last_changed=timestamp local_connection queue status type upstream
		upstream_exchange upstream_queue uri vhost`)
)

func shovelStatus(ctx context.Context, x *ctl, _ []string) error {
	x.say("Shovel status on node %s", x.broker)
	items, err := x.fetch(ctx, "shovels")
	if err != nil {
		return err
	}
	// As in RabbitMQ, a source_* or destination_* column appears only if some shovel has that field.
	return x.write(items, slices.DeleteFunc(slices.Clone(shovelColumns), func(c column) bool {
		isDetail := strings.HasPrefix(c.name, "source_") || strings.HasPrefix(c.name, "destination_")
		return isDetail && !slices.ContainsFunc(items, func(item gjson.Result) bool { return item.Get(c.field).Exists() })
	}))
}

func restartShovel(ctx context.Context, x *ctl, args []string) error {
	x.say("Restarting dynamic Shovel %s in virtual host %s on node %s", args[0], x.vhost(), x.broker)
	return x.removeOfShovel(ctx, x.pathOf("shovels/vhost", args[0], "restart"))
}

func deleteShovel(ctx context.Context, x *ctl, args []string) error {
	x.say("Deleting shovel %s in vhost %s", args[0], x.vhost())
	return x.removeOfShovel(ctx, x.pathOf("shovels/vhost", args[0]))
}

// removeOfShovel sends a DELETE request to an API path that refers to a shovel.
func (x *ctl) removeOfShovel(ctx context.Context, path string) error {
	return ifNotFound(asInvalid(x.remove(ctx, path)), exitUnavailable,
		"Shovel with the given name was not found on the target node '%s' and / or virtual host '%s'", x.broker, x.vhost())
}

func federationStatus(ctx context.Context, x *ctl, _ []string) error {
	path, which := "federation-links", ""
	if x.has("only-down") {
		path, which = path+"/state/down", " which are down"
	}
	x.say("Listing federation links%s on node %s...", which, x.broker)
	items, err := x.fetch(ctx, path)
	if err != nil {
		return err
	}
	if cmp.Or(x.options["formatter"], "erlang") != "erlang" {
		return x.write(items, federationColumns)
	}
	var maps []string
	for _, item := range items {
		var pairs []string
		for _, c := range federationColumns {
			term := item.Get(c.field).Str // The status and the type are atoms.
			if c.name != "status" && c.name != "type" {
				term = strings.Replace(fmt.Sprintf("<<%q>>", term), `<<"">>`, "<<>>", 1)
			}
			pairs = append(pairs, c.name+" => "+term)
		}
		maps = append(maps, "#{"+strings.Join(pairs, ",\n   ")+"}")
	}
	return x.answer("["+strings.Join(maps, ",\n ")+"]", nil)
}

func restartFederationLink(ctx context.Context, x *ctl, args []string) error {
	x.say("Restarting federation link %s on node %s", args[0], x.broker)
	items, err := x.fetch(ctx, "federation-links")
	if err != nil {
		return err
	}
	i := slices.IndexFunc(items, func(item gjson.Result) bool { return item.Get("id").Str == args[0] })
	if i < 0 {
		return fail(exitUnavailable, "Link with the given ID was not found")
	}
	return asInvalid(x.remove(ctx, "federation-links/vhost/"+url.PathEscape(items[i].Get("vhost").Str)+"/"+args[0]+"/"+url.PathEscape(cmp.Or(items[i].Get("node").Str, x.broker))+"/restart"))
}
