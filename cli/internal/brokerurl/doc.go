// Package brokerurl chooses the brokers and the vhost of every command (choice.go), and finds the URLs of
// those brokers' AMQP listeners and HTTP APIs.
//
// A URL that already names the wanted protocol is used as it is. For any other URL, the package asks
// the broker for its ports, without a login: AMQP's handshake holds them, and so does GET /ports.
// RabbitMQ tells neither, so the convention that 5672 goes with 15672 is the
// fallback. Three rules hold for every URL that the package finds:
//
//   - It has the host that the user named. Only the port and the scheme change.
//   - It uses TLS if the user's URL does.
//   - It leads to the same cluster, as far as the brokers tell. Behind a container's port mapping, the
//     port that a broker announces may belong to another broker.
package brokerurl
