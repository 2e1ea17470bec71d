package admin

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// DefaultQueueSeries is the number of queues that get series of their own.
const DefaultQueueSeries = 1000

// MetricsConfig configures Metrics.
type MetricsConfig struct {
	// QueueSeries limits how many queues get their own series. 0 means DefaultQueueSeries, and a
	// negative value means none. The first queues by vhost and name are chosen, so that the choice is
	// stable. The rest appear in the totals and in mirrormq_queues_without_series.
	QueueSeries int
}

// Metrics holds the broker's Prometheus registry and the metrics that other components update
// directly. It is created before the Server, since the log is opened first. It is safe for
// concurrent use.
type Metrics struct {
	registry    *prometheus.Registry
	queueSeries int

	fsyncDuration prometheus.Histogram
	writtenBytes  prometheus.Counter
	fsyncs        atomic.Uint64
}

// NewMetrics creates a private registry with the Go and process collectors.
func NewMetrics(c MetricsConfig) *Metrics {
	m := &Metrics{
		registry:    prometheus.NewRegistry(),
		queueSeries: c.QueueSeries,
		fsyncDuration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "mirrormq_log_fsync_duration_seconds",
			Help: "Time that an fsync of the write-ahead log took; its count is the number of fsyncs.",
			// 100 µs to 3.3 s: from a fast disk cache to a hanging disk.
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
		}),
		writtenBytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "mirrormq_log_written_bytes_total",
			Help: "Bytes written to the write-ahead log, compaction's included.",
		}),
	}
	if m.queueSeries == 0 {
		m.queueSeries = DefaultQueueSeries
	}
	m.registry.MustRegister(
		m.fsyncDuration, m.writtenBytes,
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return m
}

// ObserveFsync records the bytes of a log write and the duration of its fsync; 0 means no fsync. It
// does not allocate. Pass it as log.Options.Observe.
func (m *Metrics) ObserveFsync(took time.Duration, bytes int) {
	if took > 0 {
		m.fsyncs.Add(1)
		m.fsyncDuration.Observe(took.Seconds())
	}
	m.writtenBytes.Add(float64(bytes))
}

// Registry returns the registry, so that other components can add metrics.
func (m *Metrics) Registry() prometheus.Registerer { return m.registry }

// attach registers the collector that reads s. A Metrics serves only one Server.
func (m *Metrics) attach(s Source, version string) {
	m.registry.MustRegister(newCollector(s, m.queueSeries, version))
}
