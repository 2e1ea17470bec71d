package metrics

import (
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// maxQueueSeries limits how many queues get their own series. The first queues by vhost and name are
// chosen, so that the choice is stable. The rest appear in the totals and in
// mirrormq_queues_without_series.
const maxQueueSeries = 1000

// maxLinkSeries limits how many links get their own series.
const maxLinkSeries = 1000

// Registry holds the broker's Prometheus registry and the metrics that other components update
// directly. It is created before the HTTP server, because the write-ahead log needs the Registry
// and is opened before the server starts. A Registry is safe for concurrent use.
type Registry struct {
	registry *prometheus.Registry
	source   Source
	version  string

	fsyncDuration prometheus.Histogram
	writtenBytes  prometheus.Counter
	dropped       *prometheus.CounterVec
	fsyncs        atomic.Uint64
}

// NewRegistry creates a private registry with the Go and process collectors.
func NewRegistry() *Registry {
	m := &Registry{
		registry: prometheus.NewRegistry(),
		fsyncDuration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "mirrormq_log_fsync_duration_seconds",
			Help: "Time that an fsync of the write-ahead log took; its count is the number of fsyncs.",
			// 100 µs to 3.3 s: from a fast disk cache to a hanging disk.
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
		}),
		writtenBytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "mirrormq_log_written_bytes_total",
			Help: "Bytes written to the write-ahead log, including writes by compaction.",
		}),
		dropped: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mirrormq_observations_dropped_total",
			Help: "Events and records of traces that this broker has dropped, so that no client had to wait.",
		}, []string{"kind"}),
	}
	m.registry.MustRegister(
		m.fsyncDuration, m.writtenBytes, m.dropped,
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return m
}

// ObserveFsync records the bytes of a log write and the duration of its fsync. A duration of 0 means
// no fsync. ObserveFsync does not allocate. Pass it as log.Options.Observe.
func (m *Registry) ObserveFsync(took time.Duration, bytes int) {
	if took > 0 {
		m.fsyncs.Add(1)
		m.fsyncDuration.Observe(took.Seconds())
	}
	m.writtenBytes.Add(float64(bytes))
}

// DroppedCounter returns a function that counts the broker's own dropped messages of one kind.
func (m *Registry) DroppedCounter(kind string) func(n uint64) {
	counter := m.dropped.WithLabelValues(kind)
	return func(n uint64) { counter.Add(float64(n)) }
}

// Fsyncs returns the number of observed fsyncs.
func (m *Registry) Fsyncs() uint64 { return m.fsyncs.Load() }

// Attach names the Source of the other metrics. Call it once, before Handler.
func (m *Registry) Attach(source Source, version string) { m.source, m.version = source, version }

// Handler serves one scrape of the metrics under MirrorMQ's names.
func (m *Registry) Handler(logger *slog.Logger, audience Audience) http.Handler {
	fromSource := prometheus.NewRegistry()
	fromSource.MustRegister(collector(func(out chan<- prometheus.Metric) {
		s := newSnapshot(m.source, m.version, nil)
		s.audience = audience
		s.limitQueues(maxQueueSeries)
		for _, f := range families() {
			for _, row := range f.metrics {
				if row.own != "" {
					row.send(out, s, "mirrormq_"+row.own, nil)
				}
			}
		}
	}))
	return promhttp.HandlerFor(prometheus.Gatherers{m.registry, fromSource}, promhttp.HandlerOpts{
		ErrorHandling: promhttp.ContinueOnError, // One bad series must not hide the rest.
		ErrorLog:      slog.NewLogLogger(logger.Handler(), slog.LevelWarn),
	})
}
