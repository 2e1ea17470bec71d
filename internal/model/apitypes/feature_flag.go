package apitypes

import (
	"slices"
	"strings"
)

// FeatureFlag is an element of GET /api/feature-flags.
type FeatureFlag struct {
	Name        string `json:"name"`
	State       string `json:"state"`
	Stability   string `json:"stability"`
	ProvidedBy  string `json:"provided_by"`
	Description string `json:"desc"`
	Manual      string `json:"doc_url"`
}

// featureFlags lists the RabbitMQ flags whose requirements MirrorMQ meets. Each names a feature that
// is always on, or a detail of RabbitMQ's storage that no client sees.
const featureFlags = `classic_mirrored_queue_version classic_queue_type_delivery_support direct_exchange_routing_v2
	drop_unroutable_metric empty_basic_get_metric feature_flags_v2 implicit_default_bindings listener_records_in_ets
	maintenance_mode_status message_containers quorum_queue stream_filtering stream_queue stream_single_active_consumer
	tracking_records_in_ets user_limits virtual_host_metadata`

// FeatureFlags returns the flags that the API and rabbitmqctl list, sorted by name.
func FeatureFlags() (flags []FeatureFlag) {
	for name := range strings.FieldsSeq(featureFlags) {
		flags = append(flags, FeatureFlag{Name: name, State: "enabled", Stability: "stable", ProvidedBy: "rabbit"})
	}
	return flags
}

// HasFeatureFlag reports whether FeatureFlags lists a flag.
func HasFeatureFlag(name string) bool { return slices.Contains(strings.Fields(featureFlags), name) }
