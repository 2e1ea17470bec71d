package topology

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// policyRule is a setting that a policy may have.
type policyRule struct {
	name            string
	classic, quorum bool // whether classic queues and quorum queues support the setting
	operator        bool // allowed in operator policies
	valid           func(v any) bool
	what            string // error text after the value, as in "0 is not a valid queue expiry"
}

// policyRules lists the settings of RabbitMQ 3.10 to 4.x and its federation plugin, with their
// error texts. The queue types follow RabbitMQ 4.2; see also formerRules.
var policyRules = []policyRule{
	{"expires", true, true, true, atLeast(1), "is not a valid queue expiry"},
	{"message-ttl", true, true, true, atLeast(0), "is not a valid message TTL"},
	{"max-length", true, true, true, atLeast(0), "is not a valid maximum length"},
	{"max-length-bytes", true, true, true, atLeast(0), "is not a valid maximum length in bytes"},
	{"max-in-memory-length", false, true, true, atLeast(0), "is not a valid maximum memory in bytes"},
	{"max-in-memory-bytes", false, true, true, atLeast(0), "is not a valid maximum memory in bytes"},
	{"delivery-limit", false, true, true, atLeast(math.MinInt64), "is not a valid delivery limit"},
	{"overflow", true, true, true, among("drop-head", "reject-publish", "reject-publish-dlx"), "is not a valid overflow value"},
	{"dead-letter-exchange", true, true, false, isText, "is not a valid dead letter exchange name"},
	{"dead-letter-routing-key", true, true, false, isText, "is not a valid dead letter routing key"},
	{"dead-letter-strategy", false, true, false, among("at-most-once", "at-least-once"), "is not a valid dead letter strategy"},
	{"alternate-exchange", true, true, false, isText, "is not a valid alternate exchange name"},
	{"queue-mode", true, false, false, among("default", "lazy"), "is not a valid queue-mode value"},
	{"queue-version", true, true, true, among(int64(1), int64(2)), "is not a valid queue-version value"},
	{"queue-master-locator", true, false, true, among("min-masters", "balanced", "client-local", "random"), "invalid queue-master-locator value"},
	{"queue-leader-locator", true, true, false, among("client-local", "balanced", "random", "least-leaders", "min-masters"), "invalid queue-leader-locator value"},
	{"ha-mode", true, false, true, among("all", "exactly", "nodes"), "is not a valid ha-mode value"},
	{"ha-params", true, false, true, anything, ""},
	{"ha-sync-mode", true, false, true, among("manual", "automatic"), `ha-sync-mode must be "manual" or "automatic"`},
	{"ha-sync-batch-size", true, true, false, atLeast(1), "is not a valid ha-sync-batch-size"},
	{"ha-promote-on-shutdown", true, false, false, among("always", "when-synced"), `ha-promote-on-shutdown must be "always" or "when-synced"`},
	{"ha-promote-on-failure", true, false, false, among("always", "when-synced"), `ha-promote-on-failure must be "always" or "when-synced"`},
	{"target-group-size", false, true, true, atLeast(1), "is not a valid qq target count value"},
	{"member-placement-tag", true, true, true, isText, "is not a valid member-placement-tag value"},
	{"consumer-timeout", true, true, false, atLeast(0), "is not a valid consumer timeout"},
	{"consumer-disconnected-timeout", true, true, false, atLeast(0), "is not a valid consumer disconnected timeout"},
	{"delayed-retry-type", true, true, true, among("all", "failed", "returned", "disabled"), "is not a valid delayed retry type"},
	{"delayed-retry-min", true, true, true, atLeast(1), "is not a valid delayed retry minimum delay"},
	{"delayed-retry-max", true, true, true, atLeast(1), "is not a valid delayed retry maximum delay"},
	{"delayed-retry-multiplier", true, true, true, atLeast(1), "is not a valid delayed retry multiplier"},
	{"message-deduplication", true, true, false, isBool, "is not a valid message-deduplication value: use true or false"},
	{deduplicationArgument, true, true, false, isBool, "is not a valid x-message-deduplication value: use true or false"},
	{"cache-size", true, true, false, atLeast(1), "is not a valid cache size"},
	{"cache-ttl", true, true, false, atLeast(1), "is not a valid cache TTL"},
	{"deduplication-header", true, true, false, isHeaderName, "is not a valid name of a deduplication header"},
	{"stream-filter-size-bytes", true, true, false, atLeast(16), "is not a valid filter size"},
	{"max-age", false, false, false, isText, "is not a valid max age"},
	{"stream-max-segment-size-bytes", false, false, false, atLeast(0), "is not a valid segment size"},
	{"initial-cluster-size", false, false, false, atLeast(0), "is not a valid cluster size"},
	{UpstreamSetting, true, true, false, isText, "is not a valid federation upstream name"},
	{UpstreamSetSetting, true, true, false, isText, "is not a valid federation upstream set name"},
	{UpstreamPatternSetting, true, true, false, isText, "is not a valid federation upstream pattern name"},
}

func policyRuleOf(name string) *policyRule {
	i := slices.IndexFunc(policyRules, func(r policyRule) bool { return r.name == name })
	if i < 0 {
		return nil
	}
	return &policyRules[i]
}

func atLeast(least int64) func(any) bool {
	return func(v any) bool {
		n, ok := amqp.Integer(v)
		return ok && n >= least
	}
}

func among(allowed ...any) func(any) bool {
	return func(v any) bool { return slices.Contains(allowed, v) }
}

func isText(v any) bool {
	_, ok := v.(string)
	return ok
}

func anything(any) bool { return true }

// withoutEffect lists the policy settings that MirrorMQ accepts but ignores, with the reason.
var withoutEffect = []struct{ prefix, why string }{
	{"ha-", "all queues are mirrored, as many times as --copies says"},
	{"target-group-size", "all queues are mirrored, as many times as --copies says"},
	{"member-placement-tag", "brokers have no tags"},
	{"consumer-disconnected-timeout", "the time after which a lost broker's consumers lose their messages is fixed"},
	{"max-in-memory-", "messages are on disk, and the latest in memory too"},
	{"queue-mode", "messages are on disk, and the latest in memory too"},
	{"queue-version", "there is one kind of storage"},
	{"max-age", "there are no streams"},
	{"stream-", "there are no streams"},
	{"initial-cluster-size", "there are no streams"},
}

// WithoutEffect describes the policy's settings that MirrorMQ ignores. It returns "" if there are
// none.
func (p *Policy) WithoutEffect() string {
	var list []string
	for _, name := range sortedKeys(p.Definition) {
		for _, w := range withoutEffect {
			if strings.HasPrefix(name, w.prefix) {
				list = append(list, name+": "+w.why)
			}
		}
	}
	return strings.Join(list, "; ")
}

// UnknownSettings returns the sorted names of the settings that MirrorMQ does not know in such a policy.
func (p *Policy) UnknownSettings() []string {
	return slices.DeleteFunc(sortedKeys(p.Definition), func(name string) bool {
		r := policyRuleOf(name)
		return r != nil && (r.operator || !p.Operator)
	})
}

// FormatLevel returns the lowest format level at which all brokers apply the policy in the same way.
// Version 0.2.0 behaves differently in two cases: it lets a negative delivery limit override other
// limits, and it applies a policy with target-group-size to classic queues too.
func (p *Policy) FormatLevel() uint64 {
	if p.Revised {
		return RevisionLevel
	}
	if p.deduplicates() {
		return FeatureLevel
	}
	if limit, _ := amqp.Integer(p.Definition["delivery-limit"]); limit < 0 || p.Definition["target-group-size"] != nil {
		return 2
	}
	return 1
}

// CheckPolicyLevel returns an error for the first policy that needs a higher format level than the
// given one. Level 0 is treated as level 1, because every supported release reads level 1.
func CheckPolicyLevel(level uint64, list ...Policy) error {
	for i := range list {
		if p := &list[i]; p.deduplicates() && level < FeatureLevel {
			return fmt.Errorf("policy %q in vhost %q: deduplication needs release 0.3.0: upgrade all brokers first", p.Name, p.Vhost)
		} else if p.Revised && level < RevisionLevel {
			return fmt.Errorf("policy %q in vhost %q: it follows the rules of release 0.4.0: upgrade all brokers first", p.Name, p.Vhost)
		} else if p.FormatLevel() > max(level, 1) {
			return fmt.Errorf("policy %q in vhost %q: a broker of release 0.2.0 knows neither target-group-size nor a negative delivery-limit: upgrade all brokers first", p.Name, p.Vhost)
		}
	}
	return nil
}

// CheckPolicy returns RabbitMQ's error text if p is invalid, else "".
func CheckPolicy(p *Policy) string {
	switch p.ApplyTo {
	case "all", "queues", "exchanges", "classic_queues", "quorum_queues", "streams":
	default:
		return fmt.Sprintf("apply-to '%s' unrecognised; should be one of: 'queues', 'exchanges', 'all', 'classic_queues', 'quorum_queues', 'streams'", p.ApplyTo)
	}
	if err := CheckPattern(p.Pattern); err != nil {
		return "pattern should be regular expression but is invalid: " + err.Error()
	}
	if len(p.Definition) == 0 {
		return "no policy provided"
	}
	if encoded, err := amqp.AppendTable(nil, p.Definition); err != nil || len(encoded) > MaxArguments {
		return fmt.Sprintf("the policy's definition can't be stored: it has more than %d bytes, or contains a name of more than %d bytes", MaxArguments, maxName)
	}
	var unknown []string
	for _, name := range p.UnknownSettings() {
		unknown = append(unknown, fmt.Sprintf(`{<<%q>>,%s}`, name, appendTerm(nil, p.Definition[name])))
	}
	if unknown != nil {
		return "[" + strings.Join(unknown, ",") + "] are not recognised policy settings"
	}
	for _, name := range sortedKeys(p.Definition) {
		if r, v := policyRuleOf(name), p.Definition[name]; !r.valid(v) {
			return string(appendTerm(nil, v)) + " " + r.what
		}
	}
	return cmp.Or(checkFederation(p.Definition), checkMirroring(p.Definition))
}

// checkMirroring validates the settings of mirrored queues. They have no effect in MirrorMQ, but
// MirrorMQ should refuse a definitions file that RabbitMQ refuses.
func checkMirroring(d amqp.Table) string {
	mode, given := d["ha-mode"]
	if !given {
		for _, name := range []string{"ha-params", "ha-sync-mode", "ha-promote-on-shutdown"} {
			if _, found := d[name]; found {
				return "ha-mode must be specified to specify ha-params, ha-sync-mode or ha-promote-on-shutdown"
			}
		}
		return ""
	}
	params, found := d["ha-params"]
	_, integer := amqp.Integer(params)
	_, list := params.([]any)
	switch {
	case mode == "exactly" && !found:
		return `ha-mode="exactly" takes an integer, none given`
	case mode == "exactly" && !integer:
		return `ha-mode="exactly" takes an integer, ` + string(appendTerm(nil, params)) + " given"
	case mode == "nodes" && !list:
		return `ha-mode="nodes" takes a list of strings`
	}
	return ""
}
