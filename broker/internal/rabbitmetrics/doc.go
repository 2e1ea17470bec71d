// Package rabbitmetrics exports a broker's Prometheus metrics under RabbitMQ's names, so that
// dashboards and alerts made for RabbitMQ keep working.
//
//	/metrics                   sums of all queues, channels and connections
//	/metrics/per-object        one series per queue, channel and connection
//	/metrics/detailed          selected families: ?family=…&vhost=…
//	/metrics/memory-breakdown
//
// Each broker reports only the queues that it leads and its own clients, so sums over all brokers
// are correct.
package rabbitmetrics
