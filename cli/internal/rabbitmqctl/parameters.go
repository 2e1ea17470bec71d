package rabbitmqctl

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/cli/internal/redact"
)

var parameterCommands = []command{
	{"list_parameters", "[--vhost <vhost>] [--no-table-headers]", "lists the parameters of a vhost", 0, 0, 0, connected, listParameters},
	{"set_parameter", "[--vhost <vhost>] <component_name> <name> <value>", "stores a parameter", 3, 3, 0, connected, setParameter},
	{"clear_parameter", "[--vhost <vhost>] <component_name> <name>", "deletes a parameter", 2, 2, 0, connected, clearParameter},
	{"list_global_parameters", "[--no-table-headers]", "lists the global parameters", 0, 0, 0, connected, listGlobalParameters},
	{"set_global_parameter", "<name> <value>", "stores a global parameter", 2, 2, 0, connected, setGlobalParameter},
	{"clear_global_parameter", "<name>", "deletes a global parameter", 1, 1, 0, connected, clearGlobalParameter},
}

// listParameters hides the passwords of links, except with --quiet. Ansible and Puppet pass that option, and would set
// a parameter again at each run if they couldn't compare its value.
func listParameters(ctx context.Context, x *ctl, _ []string) error {
	return x.showParameters(ctx, !x.has("quiet"))
}

// reportParameters always hides the passwords, because people send reports to others.
func reportParameters(ctx context.Context, x *ctl, _ []string) error {
	return x.showParameters(ctx, true)
}

func (x *ctl) showParameters(ctx context.Context, hidesSecrets bool) error {
	x.say("Listing runtime parameters for vhost %q ...", x.vhost())
	items, err := x.fetch(ctx, "parameters?hide_secrets="+strconv.FormatBool(hidesSecrets))
	if err := cmp.Or(err, x.checkVhost(ctx)); err != nil {
		return err
	}
	items = slices.DeleteFunc(items, func(p gjson.Result) bool { return p.Get("vhost").Str != x.vhost() })
	showAsJSON(items, "value")
	return x.write(items, parseColumns("component name value"))
}

func (x *ctl) parameterPath(component, name string) string {
	return x.pathOf("parameters/"+url.PathEscape(component), name)
}

func setParameter(ctx context.Context, x *ctl, args []string) error {
	x.say("Setting runtime parameter %q for component %q to \"%s\" in vhost %q ...", args[1], args[0], redact.URIs(args[2]), x.vhost())
	return x.putParameter(ctx, x.parameterPath(args[0], args[1]), args[2])
}

// putParameter stores a JSON text as the value of a parameter.
func (x *ctl) putParameter(ctx context.Context, path, value string) error {
	if !json.Valid([]byte(value)) {
		return fail(exitUnavailable, "JSON decoding error. Reason: the value is not JSON")
	}
	return asInvalid(inVhost(x.vhost(), x.put(ctx, path, object{"value": json.RawMessage(value)})))
}

func clearParameter(ctx context.Context, x *ctl, args []string) error {
	x.say("Clearing runtime parameter %q for component %q on vhost %q ...", args[1], args[0], x.vhost())
	return x.clearParameter(ctx, x.parameterPath(args[0], args[1]))
}

func (x *ctl) clearParameter(ctx context.Context, path string) error {
	return ifNotFound(x.remove(ctx, path), exitUnavailable, "Parameter does not exist")
}

func listGlobalParameters(ctx context.Context, x *ctl, _ []string) error {
	x.say("Listing global runtime parameters ...")
	items, err := x.fetch(ctx, "global-parameters")
	if err != nil {
		return err
	}
	showAsJSON(items, "value")
	return x.write(items, parseColumns("name value"))
}

func setGlobalParameter(ctx context.Context, x *ctl, args []string) error {
	x.say("Setting global runtime parameter %q to \"%s\" ...", args[0], redact.URIs(args[1]))
	return x.putParameter(ctx, "global-parameters/"+url.PathEscape(args[0]), args[1])
}

func clearGlobalParameter(ctx context.Context, x *ctl, args []string) error {
	x.say("Clearing global runtime parameter %q ...", args[0])
	return x.clearParameter(ctx, "global-parameters/"+url.PathEscape(args[0]))
}
