package policies

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// WithoutEffect describes the policy's settings that MirrorMQ ignores. It returns "" if there are
// none.
func (p *Policy) WithoutEffect() string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(p.Definition)) {
		if a := catalogue.OfPolicyKey(name); a != nil && a.NoEffect != "" {
			list = append(list, name+": "+a.NoEffect)
		}
	}
	return strings.Join(list, "; ")
}

// UnknownSettings returns the sorted names of the settings that MirrorMQ does not know. For an operator policy, the
// result also has the settings that only an ordinary policy may set.
func (p *Policy) UnknownSettings() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.Definition)), func(name string) bool {
		a := catalogue.OfPolicyKey(name)
		// True removes the name from the result: the setting is known, and this policy may set it.
		return a != nil && (a.OperatorPolicy || !p.Operator)
	})
}

// Check returns RabbitMQ's error text if p is invalid, else "".
func Check(p *Policy) string {
	switch p.ApplyTo {
	case "all", "queues", "exchanges", "classic_queues", "quorum_queues", "streams":
	default:
		return fmt.Sprintf("apply-to '%s' unrecognised; should be one of: 'queues', 'exchanges', 'all', 'classic_queues', 'quorum_queues', 'streams'", p.ApplyTo)
	}
	if err := objects.CheckPattern(p.Pattern); err != nil {
		return "pattern should be regular expression but is invalid: " + err.Error()
	}
	if len(p.Definition) == 0 {
		return "no policy provided"
	}
	if encoded, err := amqp.AppendTable(nil, p.Definition); err != nil || len(encoded) > objects.MaxArguments {
		return fmt.Sprintf("the policy's definition can't be stored: it has more than %d bytes, or contains a name of more than %d bytes", objects.MaxArguments, objects.MaxName)
	}
	var unknown []string
	for _, name := range p.UnknownSettings() {
		unknown = append(unknown, fmt.Sprintf(`{<<%q>>,%s}`, name, fieldvalue.AppendTerm(nil, p.Definition[name])))
	}
	if unknown != nil {
		return "[" + strings.Join(unknown, ",") + "] are not recognised policy settings"
	}
	for _, name := range slices.Sorted(maps.Keys(p.Definition)) {
		if a, v := catalogue.OfPolicyKey(name), p.Definition[name]; !fieldvalue.SuitsPolicy(a, v) {
			return string(fieldvalue.AppendTerm(nil, v)) + " " + a.PolicyRefusal
		}
	}
	return cmp.Or(checkFederation(p.Definition), checkMirroring(p.Definition))
}

// checkMirroring validates the settings of mirrored queues. They don't choose a queue's replicas in MirrorMQ, but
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
		return `ha-mode="exactly" takes an integer, ` + string(fieldvalue.AppendTerm(nil, params)) + " given"
	case mode == "nodes" && !list:
		return `ha-mode="nodes" takes a list of strings`
	}
	return ""
}
