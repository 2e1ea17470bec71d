package topology

import "github.com/mirrormq/mirrormq/internal/model/traces"

// Traces returns the parameters of all traces, in any order. O(vhosts + parameters).
func (s *State) Traces() (list []Parameter) {
	for vhost, h := range s.vhosts {
		for key, stored := range h.parameters {
			if key.component == traces.Component {
				list = append(list, Parameter{Vhost: vhost, Component: traces.Component, Name: key.name, Value: stored.value})
			}
		}
	}
	return list
}

// TraceStreams returns the streams of all traces, in any order. O(queues).
func (s *State) TraceStreams() (list []*Queue) {
	for _, q := range s.queues {
		if traces.IsStream(q.Name) {
			list = append(list, q)
		}
	}
	return list
}

func (fx *Effects) noteParameter(p *Parameter) {
	fx.TracesChanged = fx.TracesChanged || p.Component == traces.Component
}

func (fx *Effects) noteQueue(q *Queue) {
	fx.TracesChanged = fx.TracesChanged || traces.IsStream(q.Name)
}
