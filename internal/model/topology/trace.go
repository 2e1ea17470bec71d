package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// noteParameter sets TracesChanged if a changed parameter defines a trace.
func (fx *Effects) noteParameter(p *parameters.Parameter) {
	fx.TracesChanged = fx.TracesChanged || p.Component == traces.Component
}

// noteQueue sets TracesChanged if a new or deleted queue is the stream of a trace.
func (fx *Effects) noteQueue(q *Queue) {
	fx.TracesChanged = fx.TracesChanged || traces.IsStream(q.Name)
}
