// Package federation plans and runs the links of federated exchanges (exchange.go, bindings.go) and queues (queue.go).
// Policies select the upstreams (catalog.go, upstream.go), and cleanup.go removes what a link has left at its upstream.
package federation
