// Package operations connects the HTTP API to a broker's components. It implements httpserver.Source for
// package broker/internal/api/httpserver, which serves RabbitMQ's routes.
//
// The broker serves HTTP while it is still starting. At that time a Source knows only its
// configuration. Later the Source queries the other components: the topology (package metadata), each
// group's loop and leader, the connections (package amqp091) and the other brokers (package
// cluster). It omits the data of any component that does not answer within a second.
package operations
