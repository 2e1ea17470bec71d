package metrics

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// RabbitMQConfig configures RabbitMQHandler.
type RabbitMQConfig struct {
	Source  Source
	Version string // MirrorMQ's
	// PerObject makes /metrics serve the same as /metrics/per-object.
	PerObject bool
	// Derive sets a queue's Capacity and QueueStorage.
	Derive func(*apitypes.Queue)
	// Guard returns the handler of a path whose series have names. That handler refuses the client, or serves it with
	// the result of handlerFor.
	Guard func(handlerFor func(Audience) http.Handler) http.Handler
}

// aggregated is the endpoint that combines the series of all objects.
const aggregated = "aggregated"

// RabbitMQHandler serves a broker's metrics under RabbitMQ's names.
func RabbitMQHandler(c RabbitMQConfig) http.Handler {
	mux := http.NewServeMux()
	// The map prefixes gives the prefix of the metric names for each scope that the path serves.
	serve := func(path, endpoint string, prefixes map[scope]string) {
		prefixes[identity], prefixes[erlang], prefixes[process] = "rabbitmq_", "erlang_vm_", "process_"
		handlerFor := func(audience Audience) http.Handler { return c.handler(endpoint, prefixes, audience) }
		if endpoint == aggregated || endpoint == "memory-breakdown" {
			mux.Handle("GET "+path, handlerFor(Anonymous))
		} else {
			mux.Handle("GET "+path, c.Guard(handlerFor))
		}
	}
	usual := map[scope]string{standard: "rabbitmq_", brokerWide: "rabbitmq_", perProtocol: "rabbitmq_"}
	main := aggregated
	if c.PerObject {
		main = "per-object"
	}
	serve("/metrics", main, usual)
	serve("/metrics/{$}", main, usual)
	serve("/metrics/per-object", "per-object", usual)
	serve("/metrics/detailed", "detailed", map[scope]string{standard: "rabbitmq_detailed_", clusterWide: "rabbitmq_cluster_"})
	serve("/metrics/memory-breakdown", "memory-breakdown", map[scope]string{memory: "rabbitmq_"})
	return mux
}

// handler serves one endpoint.
func (c *RabbitMQConfig) handler(endpoint string, prefixes map[scope]string, audience Audience) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := newSnapshot(c.Source, c.Version, r.URL.Query()["vhost"])
		s.audience = audience
		s.forRabbitMQ(endpoint, c.Derive)
		registry := prometheus.NewRegistry()
		registry.MustRegister(collector(func(out chan<- prometheus.Metric) { collectRabbitMQ(out, s, prefixes, r.URL.Query()["family"]) }))
		// The dashboards' queries write histogram bounds in the OpenMetrics format, so enable that format.
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{EnableOpenMetrics: true}).ServeHTTP(w, r)
	})
}

// collectRabbitMQ sends the metrics of one endpoint. The last argument lists the requested families,
// and matters only for /metrics/detailed.
func collectRabbitMQ(out chan<- prometheus.Metric, s *snapshot, prefixes map[scope]string, selected []string) {
	protocols := sync.OnceValue(func() map[string]figures.Protocol {
		all := map[string]figures.Protocol{figures.LabelAMQP091: {}}
		maps.Copy(all, s.source.Protocols())
		return all
	})
	for _, f := range families() {
		prefix := prefixes[f.scope]
		isSelected := f.names == "" || slices.ContainsFunc(strings.Fields(f.names), func(name string) bool { return slices.Contains(selected, name) })
		if prefix == "" || (s.endpoint == "detailed" && !isSelected) {
			continue
		}
		if f.scope != perProtocol {
			f.sendAsRabbitMQ(out, s, prefix, nil)
			continue
		}
		for name, counts := range protocols() {
			f.sendAsRabbitMQ(out, s.of(counts), prefix, prometheus.Labels{"protocol": name})
		}
	}
}

func (f *family) sendAsRabbitMQ(out chan<- prometheus.Metric, s *snapshot, prefix string, labels prometheus.Labels) {
	for _, row := range f.metrics {
		if s.endpoint == aggregated && row.isOnlyPerObject {
			continue
		}
		if s.endpoint == aggregated && row.aggregate != nil {
			row.reading = one(row.aggregate)
		}
		for name := range strings.FieldsSeq(row.rabbitMQ) {
			row.send(out, s, prefix+name, labels)
		}
	}
}
