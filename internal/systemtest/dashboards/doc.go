// Package dashboards tests the queries of RabbitMQ's dashboards and common alerts. It runs them in a
// Prometheus server that scrapes three brokers under load, and compares the results with the clients'
// own counts. The file "metrics" lists the queried metrics. Run the test with `make suite NAME=dashboards`.
package dashboards
