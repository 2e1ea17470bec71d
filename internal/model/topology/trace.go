package topology

import "strings"

// A trace is a parameter of TraceComponent, and a hidden stream with its steps. Package tracing gives both
// their meaning. Neither is part of definitions or of a backup.
const (
	// TraceComponent is reserved, like RecordComponent.
	TraceComponent = "mirrormq-trace"
	// TraceStreamPrefix begins the name of a trace's stream. Clients can't declare names that begin with "amq.".
	TraceStreamPrefix = "amq.mirrormq.trace."
)

func isTraceName(queue string) bool { return strings.HasPrefix(queue, TraceStreamPrefix) }

// Traces returns the parameters of all traces, in any order. O(vhosts + parameters).
func (s *State) Traces() (list []Parameter) {
	for vhost, h := range s.vhosts {
		for key, stored := range h.parameters {
			if key.component == TraceComponent {
				list = append(list, Parameter{Vhost: vhost, Component: TraceComponent, Name: key.name, Value: stored.value})
			}
		}
	}
	return list
}

// TraceStreams returns the streams of all traces, in any order. O(queues).
func (s *State) TraceStreams() (list []*Queue) {
	for _, q := range s.queues {
		if isTraceName(q.Name) {
			list = append(list, q)
		}
	}
	return list
}

func (fx *Effects) noteParameter(p *Parameter) {
	fx.TracesChanged = fx.TracesChanged || p.Component == TraceComponent
}

func (fx *Effects) noteQueue(q *Queue) { fx.TracesChanged = fx.TracesChanged || isTraceName(q.Name) }
