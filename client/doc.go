// Package client is the Go SDK of MirrorMQ. Its producers and consumers survive broker failures. It
// speaks AMQP 0-9-1 through rabbitmq/amqp091-go, so it works against RabbitMQ too.
//
// A service needs one context, which may end at SIGTERM. It may start before its brokers:
//
//	err := client.Run(ctx, "amqp://b1,amqp://b2,amqp://b3", client.Config{}, func(ctx context.Context, c *client.Client) error {
//		http.HandleFunc("/readyz", c.ServeReady)
//		err := c.Declare(ctx,
//			client.Queue{Name: "orders.dead"},
//			client.Queue{Name: "orders", DeadLetter: &client.DeadLetter{RoutingKey: "orders.dead"}})
//		…
//		p, err := c.NewProducer(ctx, client.ProducerConfig{})
//		…
//		err = p.Publish(ctx, client.Message{RoutingKey: "orders", Body: body}) // nil means confirmed
//		…
//		config := client.ConsumerConfig{RetryPauses: []time.Duration{time.Second, time.Minute}}
//		return c.Consume(ctx, "orders", config, func(ctx context.Context, d *client.Delivery) error {
//			return ship(ctx, d.Body) // nil acknowledges the message
//		})
//	})
//
// # Common tasks
//
//   - To run a service, call [Run]. A short program or a test calls [Dial] and [Client.Close].
//   - To retry a failed message, return an error from the [Handler], and set RetryPauses in the [ConsumerConfig].
//   - To delay a message, set DeliverAfter in the [Message].
//   - To handle typed values, use [NewSender] and [Decode]. To handle many at a time, use [Client.ConsumeBatches].
//   - To wait for a reply, use [Producer.Call]. To read a stream, use [Client.Read].
//   - To test all that, and a failover, use package mirrormqtest.
//
// # Reconnects
//
// A [Client] holds one connection for consumers and declarations. When its first producer is
// created, it opens a second connection for publishing. The connections are separate because a broker
// slows publishers down by not reading their socket. On a shared connection, that would also delay
// the consumers' acknowledgements.
//
// When a connection breaks, the client connects to another broker, either from its own list or from
// the list that the cluster has advertised. The client then repeats its declarations. Producers and
// consumers notice only a pause. [Client.Watch] and the logger report these events.
//
// If a broker of a MirrorMQ cluster is silent for 1.25 s, the client asks at its other URLs whether the cluster has given
// that broker up, and then goes on there. A single URL must be a load balancer's for that. The consumers' connection stays
// until the cluster has deleted its exclusive queues, and while a Purge or a Delete has no answer. In all other cases,
// and with RabbitMQ, the Heartbeat of the [Config] ends a silent connection.
//
// After a reconnect, a [Producer] republishes its unconfirmed messages in order. Each message
// carries the producer's name and a sequence number (the headers x-producer and x-producer-sequence).
// MirrorMQ drops a message that it already has, so a retry creates no duplicate. Other brokers don't
// get these headers, so on RabbitMQ a retry may deliver a message twice.
//
// If the connection breaks while a handler runs, the message is delivered again, flagged as
// redelivered. Handlers must tolerate that.
//
// # Goroutine safety
//
// A Client and a Producer are safe for concurrent use. A Delivery is not: it belongs to the handler
// or loop that received it.
package client
