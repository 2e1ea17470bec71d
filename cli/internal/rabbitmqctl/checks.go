package rabbitmqctl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

var checkCommands = []command{
	{"ping", "", "checks that the broker answers", 0, 0, time.Minute, connected, ping},
	{"check_running", "", "checks that clients are served", 0, 0, 0, connected, checkRunning},
	{"is_running", "", "tells whether clients are served", 0, 0, 0, connected, tellRunning},
	{"is_booting", "", "tells whether the broker is still starting", 0, 0, 0, connected, tellBooting},
	{"node_health_check", "", "checks that clients are served, and that the broker has no alarm", 0, 0, 70 * time.Second, connected, checkHealth},
	{"check_virtual_hosts", "", "checks that all vhosts are served", 0, 0, 0, connected, healthCheck(
		"virtual-hosts", "Checking if all vhosts are running on node %s ...", "Node %s reported all vhosts as running")},
	{"check_if_metadata_store_is_initialized", "", "checks that the broker knows the topology", 0, 0, 0, connected, checkMetadata},
	{"check_if_metadata_store_is_initialized_with_data", "", "checks that the broker knows the topology", 0, 0, 0, connected, checkMetadata},
	{"check_certificate_expiration", "[--within <period>] [--unit <unit>]", "checks that no certificate expires soon", 0, 0, 0, connected, checkCertificates},
}

// quorumChecks are the checks that the tool rabbitmq-queues offers too.
var quorumChecks = []command{
	{"check_if_node_is_quorum_critical", "", "checks that each group has a majority without this broker", 0, 0, 0, connected, checkCritical(
		"Checking if node %s is critical for quorum of any quorum queues ...", "Node %s reported no quorum queues with minimum quorum")},
	{"check_if_node_is_mirror_sync_critical", "", "checks that each group has a majority without this broker", 0, 0, 0, connected, checkCritical(
		"Checking if node %s is critical for data safety of any classic mirrored queues ...", "Node %s reported no classic mirrored queues without online synchronised mirrors")},
	{"check_if_new_quorum_queue_replicas_have_finished_initial_sync", "", "checks that this broker's new replicas have caught up", 0, 0, 0, connected, healthCheck(
		"initial-sync", "Checking if node %s runs promotable replicas of any queues ...", "Node %s reported no queues with promotable replicas")},
	{"check_for_quorum_queues_without_an_elected_leader", "[--across-all-vhosts] [<pattern>]", "checks that each group has a leader", 0, 1, 0, connected, healthCheck(
		"quorum-queues-without-elected-leaders/all-vhosts", "Checking if node %s knows quorum queues without a leader ...", "Node %s reported all quorum queues as having a leader")},
}

var checkMetadata = healthCheck("metadata-store/initialized", "Checking if the metadata store on node %s is initialized ...", "Metadata store on node %s has completed its initialization")

func ping(ctx context.Context, x *ctl, _ []string) error {
	x.say("Will ping %s.", x.broker)
	if err := x.api.Probe(ctx, "/healthz"); err != nil { // Not /readyz: the broker may still be starting.
		return fail(exitUnavailable, "Failed to connect and authenticate to %s: %v", x.broker, err)
	}
	return x.message("Ping succeeded")
}

func checkRunning(ctx context.Context, x *ctl, _ []string) error {
	x.say("Checking if RabbitMQ is running on node %s ...", x.broker)
	if err := x.ready(ctx); err != nil {
		return fail(exitUnavailable, "RabbitMQ on node %s is not running or has not fully booted yet: %v", x.broker, err)
	}
	return x.message("RabbitMQ on node %s is fully booted and running", x.broker)
}

// tell prints the answer to a question about the broker's state. Only an unreachable broker is an error.
func (x *ctl) tell(ctx context.Context, is bool, yes, no string) error {
	if !x.answers(ctx) {
		return fail(exitUnavailable, "unable to perform an operation on node '%s': it does not answer", x.broker)
	}
	text := "RabbitMQ on node " + x.broker + " " + map[bool]string{true: yes, false: no}[is]
	return x.answer(text, object{"result": is, "message": text})
}

func tellRunning(ctx context.Context, x *ctl, _ []string) error {
	x.say("Asking node %s for its status ...", x.broker)
	return x.tell(ctx, x.ready(ctx) == nil, "is fully booted and running", "is not running or has not fully booted yet (check with is_booting)")
}

func tellBooting(ctx context.Context, x *ctl, _ []string) error {
	x.say("Asking node %s for its boot status ...", x.broker)
	return x.tell(ctx, x.ready(ctx) != nil && !x.isStopped(ctx), "is booting", "is fully booted (check with is_running), stopped or has not started booting yet")
}

// problemOf runs a health check of the HTTP API. It returns why the check failed, or "".
func (x *ctl) problemOf(ctx context.Context, check string) (string, error) {
	err := x.api.Get(ctx, "health/checks/"+check, &object{})
	if err != nil && ctx.Err() == nil && exit.Classify(err).Code == exit.Timeout { // HTTP status 503 is classified as exit.Timeout.
		return err.Error(), nil
	}
	return "", err
}

// checkFailed returns the error of a failed check. Its message is the given text, or the object o
// with --formatter json.
func (x *ctl) checkFailed(text string, o object) error {
	o["result"] = "error"
	if x.wantsJSON() {
		text = encode(o)
	}
	return &ctlError{exitUnavailable, text, true}
}

// check runs a health check of the HTTP API, and prints the given text if the check passes.
func (x *ctl) check(ctx context.Context, check, passed string) error {
	switch problem, err := x.problemOf(ctx, check); {
	case err != nil:
		return err
	case problem != "":
		return x.checkFailed(problem, object{"message": problem})
	case x.has("silent") && !x.wantsJSON():
		return nil
	}
	return x.answer(passed, object{"result": "ok"})
}

// healthCheck returns an action that runs a health check of the HTTP API. The arguments banner and
// passed are format strings, with a %s for the broker's name.
func healthCheck(check, banner, passed string) action {
	return func(ctx context.Context, x *ctl, _ []string) error {
		x.say(banner, x.broker)
		return x.check(ctx, check, fmt.Sprintf(passed, x.broker))
	}
}

func checkCritical(banner, passed string) action {
	return func(ctx context.Context, x *ctl, args []string) error {
		nodes, err := x.nodes(ctx)
		if err != nil {
			return err
		}
		text := passed
		if len(nodes) == 1 {
			text = "Node %s seems to be the only one in a single node cluster, the check does not apply"
		}
		return healthCheck("node-is-quorum-critical", banner, text)(ctx, x, args)
	}
}

func checkHealth(ctx context.Context, x *ctl, _ []string) error {
	x.say("Timeout: %s seconds ...\nChecking health of node %s ...", cmp.Or(x.options["timeout"], "70"), x.broker)
	for _, check := range []string{"ready-to-serve-clients", "local-alarms"} {
		if problem, err := x.problemOf(ctx, check); err != nil || problem != "" {
			return cmp.Or(err, fail(exitFailed, "Error: health check failed. Message: %s", problem))
		}
	}
	return x.message("Health check passed")
}

func checkCertificates(ctx context.Context, x *ctl, _ []string) error {
	within, err := x.number("within", 4)
	if err != nil {
		return err
	}
	unit := strings.ToLower(cmp.Or(x.options["unit"], "weeks"))
	if !slices.Contains([]string{"days", "weeks", "months", "years"}, unit) {
		return fail(exitUsage, "unit '%s' is not supported. Please use one of: days, weeks, months, years", unit)
	}
	if within == 1 {
		unit = strings.TrimSuffix(unit, "s")
	}
	x.say("Checking certificate expiration on node %s ...", x.broker)
	return x.check(ctx, fmt.Sprintf("certificate-expiration/%d/%s", within, unit), fmt.Sprintf("No certificates are expiring within %d %s.", within, unit))
}
