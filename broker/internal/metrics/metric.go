package metrics

import "github.com/prometheus/client_golang/prometheus"

// family is a group of metrics that RabbitMQ's endpoints serve together.
type family struct {
	scope   scope
	names   string // select it at /metrics/detailed; separated by blanks
	metrics []metric
}

// scope says which of RabbitMQ's endpoints serve a family.
type scope int

const (
	ownOnly     scope = iota // none
	standard                 // /metrics and /metrics/per-object; /metrics/detailed on request
	brokerWide               // /metrics and /metrics/per-object
	perProtocol              // like brokerWide, with the label "protocol"
	clusterWide              // /metrics/detailed on request; all brokers report the same values
	memory                   // /metrics/memory-breakdown
	identity                 // all; dashboards use these to attribute metrics to a broker and cluster
	erlang                   // all, as metrics of Erlang's virtual machine
)

// metric is a row of the table.
type metric struct {
	kind prometheus.ValueType
	// The names have no prefix, and are "" in a set that lacks the metric. If RabbitMQ's releases
	// use different names, rabbitMQ has all of them, separated by blanks.
	own, rabbitMQ string
	help          string
	reading
}

const (
	gauge   = prometheus.GaugeValue
	counter = prometheus.CounterValue
)

// send sends the metric's series. fixed holds labels that are the same for all of them.
func (m *metric) send(out chan<- prometheus.Metric, s *snapshot, name string, fixed prometheus.Labels) {
	desc := prometheus.NewDesc(name, m.help, m.labels, fixed)
	if m.histogram != nil {
		out <- m.histogram(s, desc)
		return
	}
	m.series(s, func(value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, m.kind, value, labels...)
	})
}

// collector implements prometheus.Collector. Unlike prometheus.CollectorFunc it describes nothing,
// so registering it does not read the Source.
type collector func(chan<- prometheus.Metric)

func (collector) Describe(chan<- *prometheus.Desc)       {}
func (c collector) Collect(out chan<- prometheus.Metric) { c(out) }
