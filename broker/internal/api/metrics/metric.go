package metrics

import "github.com/prometheus/client_golang/prometheus"

// family is a group of metrics that RabbitMQ's endpoints serve together.
type family struct {
	scope   scope
	names   string // space-separated values of ?family= that select this family at /metrics/detailed
	metrics []metric
}

// scope says which of RabbitMQ's endpoints serve a family.
type scope int

const (
	ownOnly     scope = iota // served by none of RabbitMQ's endpoints
	standard                 // /metrics and /metrics/per-object; also /metrics/detailed if requested
	brokerWide               // /metrics and /metrics/per-object
	perProtocol              // like brokerWide, with the label "protocol"
	clusterWide              // /metrics/detailed if requested; all brokers report the same values
	memory                   // /metrics/memory-breakdown
	identity                 // all endpoints; dashboards use these metrics to identify the broker and cluster
	erlang                   // all endpoints, with the prefix "erlang_vm_"
	process                  // all endpoints, with the prefix "process_"
)

// metric defines one metric of a family.
type metric struct {
	kind prometheus.ValueType
	// The fields own and rabbitMQ are the metric's names in MirrorMQ and in RabbitMQ, without their
	// prefixes. If one field is empty, the metric is exported only under the other name. If the name
	// differs between RabbitMQ versions, rabbitMQ lists all the names, separated by spaces.
	own, rabbitMQ string
	help          string
	reading
}

const (
	gauge   = prometheus.GaugeValue
	counter = prometheus.CounterValue
)

// send sends the metric's series. It adds the fixed labels to every series.
func (m *metric) send(out chan<- prometheus.Metric, s *snapshot, name string, fixed prometheus.Labels) {
	desc := prometheus.NewDesc(name, m.help, m.labels, fixed)
	if m.histogram != nil {
		out <- m.histogram(s, desc)
		return
	}
	m.seriesFor(s, func(value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, m.kind, value, labels...)
	})
}

// collector implements prometheus.Collector. Unlike prometheus.CollectorFunc it describes nothing,
// so registering it does not read the Source.
type collector func(chan<- prometheus.Metric)

func (collector) Describe(chan<- *prometheus.Desc)       {}
func (c collector) Collect(out chan<- prometheus.Metric) { c(out) }
