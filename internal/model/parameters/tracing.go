package parameters

import "github.com/mirrormq/mirrormq/internal/model/traces"

// Two features have similar names. "Tracing" is RabbitMQ's firehose, which copies a vhost's messages to the
// exchange amq.rabbitmq.trace. A "trace" is MirrorMQ's record of the steps of selected messages. Parameters store
// both.

// tracingName names the hidden parameter that a vhost has while its firehose is on.
const tracingName = "tracing"

// Tracing returns the parameter that turns a vhost's firehose on or off. For off, the value is empty, so storing it
// deletes the parameter.
func Tracing(vhost string, on bool) Parameter {
	p := Parameter{Vhost: vhost, Name: tracingName}
	if on {
		p.Value = "true"
	}
	return p
}

// IsTracing reports whether the parameter is the switch of a vhost's firehose.
func (p *Parameter) IsTracing() bool {
	return p.Vhost != "" && p.key() == parameterKey{name: tracingName}
}

// TracingVhosts returns the vhosts whose firehose is on, in no order. A caller may cache the result while
// topology.State.LinksVersion stays the same.
func (s *State) TracingVhosts() (names []string) {
	for name, in := range s.vhosts {
		if _, on := in[parameterKey{name: tracingName}]; on {
			names = append(names, name)
		}
	}
	return names
}

// Traces returns the parameters of all traces, in any order. O(vhosts + parameters).
func (s *State) Traces() (list []Parameter) {
	for vhost, in := range s.vhosts {
		for key, stored := range in {
			if key.component == traces.Component {
				list = append(list, Parameter{Vhost: vhost, Component: traces.Component, Name: key.name, Value: stored.Value})
			}
		}
	}
	return list
}
