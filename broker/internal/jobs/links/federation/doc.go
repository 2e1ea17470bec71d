// Package federation plans and runs the links of federated exchanges (exchange.go, bindings.go) and queues (queue.go).
// Policies select the upstreams (catalog.go, upstream.go), and cleanup.go removes what a link has left at its upstream.
// namesakes.go keeps two clusters with one name from sharing an upstream queue.
// predecessors.go knows the clusters whose queues a link may take over.
package federation
