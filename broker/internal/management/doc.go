// Package management connects the HTTP API to a broker's components. It implements admin.Source for
// package broker/internal/admin, which serves RabbitMQ's routes.
//
// HTTP is served while the broker is still starting, when a Source knows only its configuration.
// Later the Source queries the other components: the topology (package metadata), each group's loop
// and leader, the connections (package amqpserver) and the other brokers (package cluster). It
// omits any component that does not answer within a second.
package management
