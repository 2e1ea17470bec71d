// Package dashboards runs the queries of RabbitMQ's dashboards and common alerts in a Prometheus
// that scrapes three brokers under load. It compares the results with the clients' own counts. The
// file "metrics" lists the queried metrics. Run the test with `make dashboards`.
package dashboards
