package policies

import (
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// These are the settings of a policy that choose upstreams. A policy has at most one of them.
const (
	UpstreamSetting        = "federation-upstream"
	UpstreamSetSetting     = "federation-upstream-set"
	UpstreamPatternSetting = "federation-upstream-pattern"
)

// namesUpstreams reports whether a policy's definition turns on federation.
func namesUpstreams(definition amqp.Table) bool {
	return definition[UpstreamSetting] != nil || definition[UpstreamSetSetting] != nil || definition[UpstreamPatternSetting] != nil
}

// Federates reports whether the policies name federation upstreams. a may be nil.
func (a *Applied) Federates() bool { return a != nil && a.federates }

// checkFederation validates the settings of a policy that choose upstreams.
func checkFederation(d amqp.Table) string {
	given := 0
	for _, name := range []string{UpstreamSetting, UpstreamSetSetting, UpstreamPatternSetting} {
		if d[name] != nil {
			given++
		}
	}
	if given > 1 { // RabbitMQ uses this text.
		return "cannot specify federation-upstream, federation-upstream-set or federation-upstream-pattern together"
	}
	if text, isText := d[UpstreamPatternSetting].(string); isText {
		if err := objects.CheckPattern(text); err != nil {
			return "federation-upstream-pattern should be regular expression but is invalid: " + err.Error()
		}
	}
	return ""
}
