// Package apitypes defines the objects and errors of the HTTP API. Each object is a struct, which is
// filled in by the part of the broker that owns the object. The HTTP server adds rates and derived
// fields, and converts AMQP tables for JSON. The CLI decodes the same struct. Fields tagged
// `json:"-"` are inputs for rates, health checks and metrics, and never leave the broker.
//
// The objects use RabbitMQ's field names and order, so that RabbitMQ's tools work with MirrorMQ and
// our commands work with RabbitMQ. Fields about Erlang's internals (reductions, garbage collection)
// are omitted, since no client can rely on them. MirrorMQ's extensions are marked as such.
// All of cluster.go is an extension.
//
//	overview.go    GET /api/overview
//	history.go     GET /api/history
//	attention.go   GET /api/attention
//	node.go        GET /api/nodes
//	cluster.go     GET /api/cluster, POST /api/cluster/transfer
//	queue.go       GET /api/queues, GET /api/consumers
//	exchange.go    GET /api/exchanges, GET /api/bindings
//	connection.go  GET /api/connections, GET /api/channels
//	user.go        GET /api/users, GET /api/permissions, GET /api/vhosts
//	link.go        GET /api/links, GET /api/shovels, GET /api/federation-links
//	stats.go       the message_stats of overview, queues and channels
package apitypes
