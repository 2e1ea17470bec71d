// Package httpapi defines the JSON objects of the HTTP API. broker/internal/admin writes them, and the
// command line reads them.
//
// They use RabbitMQ's field names and order, so that its tools work with MirrorMQ and our commands
// work with RabbitMQ. Fields about Erlang's internals (reductions, garbage collection) are omitted,
// since no client can rely on them. MirrorMQ's extensions are marked, and usually come last. All of
// cluster.go is an extension.
//
//	overview.go    GET /api/overview
//	node.go        GET /api/nodes
//	cluster.go     GET /api/cluster, POST /api/cluster/transfer
//	queue.go       GET /api/queues, GET /api/consumers
//	exchange.go    GET /api/exchanges, GET /api/bindings
//	connection.go  GET /api/connections, GET /api/channels
//	user.go        GET /api/users, GET /api/permissions, GET /api/vhosts
//	stats.go       the message_stats of overview, queues and channels
package httpapi
