// Package systemtest holds the suites that start whole brokers, most of them as processes, and
// observe them from outside as clients do. Each suite has its own directory. `make suite` and
// `make measure` list them, and .ci/suite has their commands.
//
// This package has what the suites share: the built program, the start of brokers, the switch for
// long tests, and a client for the HTTP API. Package testcluster runs brokers with faults, package peer
// finds RabbitMQ, and package pods parses the Kubernetes manifests.
package systemtest
