package rabbitmqctl

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/mirrormq/mirrormq/cli/internal/precedence"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

const policyArguments = "[--vhost <vhost>] [--priority <priority>] [--apply-to <apply-to>] <name> <pattern> <definition>"

var policyCommands = []command{
	{"list_policies", "[--vhost <vhost>] [--no-table-headers]", "lists the policies of a vhost", 0, 0, 0, connected, policies.list},
	{"set_policy", policyArguments, "creates or changes a policy", 3, 3, 0, connected, policies.set},
	{"clear_policy", "[--vhost <vhost>] <name>", "deletes a policy", 1, 1, 0, connected, policies.clear},
	{"list_operator_policies", "[--vhost <vhost>] [--no-table-headers]", "lists the operator policies of a vhost", 0, 0, 0, connected, operatorPolicies.list},
	{"set_operator_policy", policyArguments, "creates or changes an operator policy", 3, 3, 0, connected, operatorPolicies.set},
	{"clear_operator_policy", "[--vhost <vhost>] <name>", "deletes an operator policy", 1, 1, 0, connected, operatorPolicies.clear},
}

// policyKind holds the API path of a kind of policies, and the kind's names in the status lines.
type policyKind struct{ path, listed, written, cleared string }

var (
	policies         = policyKind{"policies", "policies", "policy", "policy"}
	operatorPolicies = policyKind{"operator-policies", "operator policy overrides", "operator policy override", "operator policy"}
)

func (k policyKind) list(ctx context.Context, x *ctl, _ []string) error {
	x.say("Listing %s for vhost %q ...", k.listed, x.vhost())
	items, err := x.fetch(ctx, x.pathOf(k.path))
	if err != nil {
		return inVhost(x.vhost(), err)
	}
	showAsJSON(items, "definition")
	return x.write(items, parseColumns("vhost name pattern apply-to definition priority"))
}

func (k policyKind) set(ctx context.Context, x *ctl, args []string) error {
	priority := cmp.Or(x.options["priority"], "0")
	x.say("Setting %s %q for pattern %s to \"%s\" with priority %q for vhost %q ...", k.written, args[0], ui.QuotedPattern(args[1]), args[2], priority, x.vhost())
	if !json.Valid([]byte(args[2])) {
		return fail(exitUnavailable, "JSON decoding error. Reason: the definition is not JSON")
	}
	n, err := strconv.Atoi(priority)
	if err != nil {
		return fail(exitUsage, "Invalid options for this command:\n\n--priority: %s", priority)
	}
	err = x.put(ctx, x.pathOf(k.path, args[0]), object{
		"pattern": args[1], "definition": json.RawMessage(args[2]), "priority": n, "apply-to": cmp.Or(x.options["apply-to"], "all"),
	})
	if err == nil {
		set := precedence.Policy{
			Vhost: x.vhost(), Name: args[0], Pattern: args[1], Operator: k == operatorPolicies, Definition: json.RawMessage(args[2]),
		}
		precedence.AwaitMirroring(ctx, x.api, set)
		x.warnOfOverruling(ctx, set)
	}
	return asInvalid(ifNotFound(err, exitUnavailable, "Virtual host %s does not exist", x.vhost()))
}

// warnOfOverruling names the queues and exchanges that keep other values than a policy sets. With --silent it prints nothing.
func (x *ctl) warnOfOverruling(ctx context.Context, p precedence.Policy) {
	if x.has("silent") {
		return
	}
	lines, _ := precedence.Warnings(ctx, x.api, p) // The policy is set, so the command has not failed.
	for _, line := range lines {
		fmt.Fprintln(x.err, "Warning:", line)
	}
}

func (k policyKind) clear(ctx context.Context, x *ctl, args []string) error {
	x.say("Clearing %s %q on vhost %q ...", k.cleared, args[0], x.vhost())
	return x.clearParameter(ctx, x.pathOf(k.path, args[0]))
}
