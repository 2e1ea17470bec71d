package topology

// tracingName names the hidden parameter that a vhost has while its firehose is on.
const tracingName = "tracing"

// TracingParameter returns the parameter that turns a vhost's firehose on or off.
func TracingParameter(vhost string, on bool) Parameter {
	p := Parameter{Vhost: vhost, Name: tracingName}
	if on {
		p.Value = "true"
	}
	return p
}

// IsTracing reports whether the parameter is a result of TracingParameter.
func (p *Parameter) IsTracing() bool {
	return p.Vhost != "" && p.key() == parameterKey{name: tracingName}
}

// TracingVhosts returns the vhosts whose firehose is on, in no order. The result changes only with LinksVersion.
func (s *State) TracingVhosts() (names []string) {
	for name, h := range s.vhosts {
		if _, on := h.parameters[parameterKey{name: tracingName}]; on {
			names = append(names, name)
		}
	}
	return names
}

// VisibleNames returns the names of those queues that clients can see.
func VisibleNames(queues []*Queue) (names []string) {
	for _, q := range queues {
		if !q.IsHidden() {
			names = append(names, q.Name)
		}
	}
	return names
}

// ExclusiveNames returns the names of those queues that only their own connections can read.
func ExclusiveNames(queues ...*Queue) (names []string) {
	for _, q := range queues {
		if q.Exclusive {
			names = append(names, q.Name)
		}
	}
	return names
}
