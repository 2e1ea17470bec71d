package rabbitmqctl

import (
	"context"
	"slices"
	"strings"

	"github.com/tidwall/gjson"
)

var featureCommands = []command{
	{"list_feature_flags", "[<column>, ...]", "lists RabbitMQ's feature flags", 0, -1, 0, connected, listFeatureFlags},
	{"enable_feature_flag", "[--experimental] [--opt-in] <all | feature_flag>", "checks that the broker has a feature; features are always enabled", 1, 1, 0, connected, enableFeatureFlag},
}

// featureFlags lists the RabbitMQ flags whose requirements MirrorMQ meets. Each names a feature that
// is always on, or a detail of RabbitMQ's storage that no client sees.
var featureFlags = strings.Fields(`classic_mirrored_queue_version classic_queue_type_delivery_support direct_exchange_routing_v2
	drop_unroutable_metric empty_basic_get_metric feature_flags_v2 implicit_default_bindings listener_records_in_ets
	maintenance_mode_status message_containers quorum_queue stream_filtering stream_queue tracking_records_in_ets
	user_limits virtual_host_metadata`)

func describeFlag(name string) object {
	return object{"name": name, "state": "enabled", "stability": "stable", "provided_by": "rabbit"}
}

var listFeatureFlags = listOf(parseColumns("name state stability provided_by desc doc_url"), "name state", fetchFeatureFlags)

func fetchFeatureFlags(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing feature flags ...")
	_, err := x.nodes(ctx) // As in RabbitMQ, the command fails without a broker.
	var items []gjson.Result
	for _, name := range featureFlags {
		items = append(items, itemOf(describeFlag(name)))
	}
	return items, err
}

func enableFeatureFlag(ctx context.Context, x *ctl, args []string) error {
	if args[0] == "all" {
		x.say("Enabling all feature flags ...")
	} else {
		x.say("Enabling feature flag %q ...", args[0])
		if !slices.Contains(featureFlags, args[0]) {
			return &ctlError{exitUsage, "Error:\nThis feature flag is not supported by node " + x.broker, true}
		}
	}
	_, err := x.nodes(ctx)
	return err
}
