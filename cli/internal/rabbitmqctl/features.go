package rabbitmqctl

import (
	"context"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

var featureCommands = []command{
	{"list_feature_flags", "[<column>, ...]", "lists RabbitMQ's feature flags", 0, -1, 0, connected, listFeatureFlags},
	{"enable_feature_flag", "[--experimental] [--opt-in] <all | feature_flag>", "checks that the broker has a feature; features are always enabled", 1, 1, 0, connected, enableFeatureFlag},
}

var listFeatureFlags = listOf(parseColumns("name state stability provided_by desc doc_url"), "name state", fetchFeatureFlags)

func fetchFeatureFlags(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing feature flags ...")
	_, err := x.nodes(ctx) // As in RabbitMQ, the command fails without a broker.
	var items []gjson.Result
	for _, flag := range apitypes.FeatureFlags() {
		items = append(items, itemOf(flag))
	}
	return items, err
}

func enableFeatureFlag(ctx context.Context, x *ctl, args []string) error {
	if args[0] == "all" {
		x.say("Enabling all feature flags ...")
	} else {
		x.say("Enabling feature flag %q ...", args[0])
		if !apitypes.HasFeatureFlag(args[0]) {
			return &ctlError{exitUsage, "Error:\nThis feature flag is not supported by node " + x.broker, true}
		}
	}
	_, err := x.nodes(ctx)
	return err
}
