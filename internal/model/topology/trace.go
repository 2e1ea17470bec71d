package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// A trace records the steps of selected messages. In the topology, it consists of a parameter that defines it, and
// of a hidden stream that stores the steps. Effects.TracesChanged tells the broker to read its traces again.

// noteIfTraceParameter sets TracesChanged if a changed parameter defines a trace.
func (fx *Effects) noteIfTraceParameter(p *parameters.Parameter) {
	fx.TracesChanged = fx.TracesChanged || p.Component == traces.Component
}

// noteIfTraceStream sets TracesChanged if a new or deleted queue is the stream of a trace.
func (fx *Effects) noteIfTraceStream(q *Queue) {
	fx.TracesChanged = fx.TracesChanged || traces.IsStream(q.Name)
}
