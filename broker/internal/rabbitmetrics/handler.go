package rabbitmetrics

import (
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
)

// Handler serves a broker's metrics. version is the MirrorMQ version.
func Handler(source admin.Source, version string) http.Handler {
	mux := http.NewServeMux()
	serve := func(path string, chosen func(r *http.Request) []part) {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
			c := &collector{snapshot: newSnapshot(source, r.URL.Query()["vhost"])}
			endpoint := strings.TrimPrefix(strings.TrimPrefix(path, "/metrics"), "/")
			c.parts = append(chosen(r), part{"rabbitmq_", []family{identity(endpoint, version)}, false}, part{"erlang_vm_", links, false})
			registry := prometheus.NewRegistry()
			registry.MustRegister(c)
			// OpenMetrics formats histogram bounds in the way that the dashboards query them.
			promhttp.HandlerFor(registry, promhttp.HandlerOpts{EnableOpenMetrics: true}).ServeHTTP(w, r)
		})
	}
	serve("/metrics", func(*http.Request) []part {
		return []part{{"rabbitmq_", slices.Concat(families, brokerWide), true}}
	})
	serve("/metrics/per-object", func(*http.Request) []part {
		return []part{{"rabbitmq_", slices.Concat(families, brokerWide), false}}
	})
	serve("/metrics/detailed", func(r *http.Request) []part {
		names := r.URL.Query()["family"]
		unwanted := func(f family) bool { return !slices.Contains(names, f.name) }
		return []part{
			{"rabbitmq_detailed_", slices.DeleteFunc(slices.Clone(families), unwanted), false},
			{"rabbitmq_cluster_", slices.DeleteFunc(slices.Clone(clusterWide), unwanted), false},
		}
	})
	serve("/metrics/memory-breakdown", func(*http.Request) []part { return []part{{"rabbitmq_", memory, true}} })
	return mux
}

// part is a list of families with the prefix of their metric names.
type part struct {
	prefix   string
	families []family
	summed   bool // over all queues, channels, …
}

// collector implements prometheus.Collector for one request.
type collector struct {
	*snapshot
	parts []part
}

// Describe sends nothing, because the set of metrics depends on the request.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

func (c *collector) Collect(out chan<- prometheus.Metric) {
	sent := make(map[string]bool)
	for _, p := range c.parts {
		for _, f := range p.families {
			for i := range f.metrics {
				// Some metrics are in two families.
				if name := p.prefix + f.metrics[i].name; !sent[name] {
					sent[name] = true
					c.send(out, &f.metrics[i], name, p.summed)
				}
			}
		}
	}
}

func (c *collector) send(out chan<- prometheus.Metric, m *metric, name string, summed bool) {
	if m.histogram != nil {
		out <- m.histogram(c.snapshot, prometheus.NewDesc(name, m.help, m.labels, nil))
		return
	}
	if summed && m.ofObjects {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, m.help, nil, nil), m.kind, m.sum(c.snapshot))
		return
	}
	described := prometheus.NewDesc(name, m.help, m.labels, nil)
	m.each(c.snapshot, func(value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(described, m.kind, value, labels...)
	})
}

// sum aggregates the metric over all objects.
func (m *metric) sum(s *snapshot) (sum float64) {
	if m.total != nil {
		t := s.totals()
		return float64(m.total(&t))
	}
	m.each(s, func(value float64, _ ...string) {
		if m.largest {
			sum = max(sum, value)
		} else {
			sum += value
		}
	})
	return sum
}
