// Package metrics exports a broker's Prometheus metrics under two sets of names. The HTTP port
// serves MirrorMQ's names at /metrics (Registry). The Prometheus port serves RabbitMQ's names, so
// that dashboards and alerts made for RabbitMQ keep working (RabbitMQHandler):
//
//	/metrics                   sums of all queues, channels and connections
//	/metrics/per-object        one series per queue, channel and connection
//	/metrics/detailed          selected families: ?family=…&vhost=…
//	/metrics/memory-breakdown
//
// table.go lists each metric once, with both names. To add a metric, add a row there, and run
// `make generate` for docs/reference/metrics.md. The values are read from a Source at each scrape, and
// cost nothing between scrapes.
//
// An Audience limits the series that have names.
//
// Each broker reports only the queues that it leads and its own clients, so sums over all brokers
// are correct.
package metrics
