// Package client is the Go SDK of MirrorMQ. Its producers and consumers survive broker failures. It
// speaks AMQP 0-9-1 through rabbitmq/amqp091-go, so it works against RabbitMQ too.
//
//	c, err := client.Dial(ctx, "amqp://b1,amqp://b2,amqp://b3", client.Config{Logger: slog.Default()})
//	defer c.Close(context.Background())
//	err = c.Declare(ctx, client.Queue{Name: "orders", AckQuorum: "majority"})
//
//	p, err := c.NewProducer(ctx, client.ProducerConfig{})
//	err = p.Publish(ctx, client.Message{RoutingKey: "orders", Body: body})
//
//	err = c.Consume(ctx, "orders", client.ConsumerConfig{},
//		func(ctx context.Context, d *client.Delivery) error { … })
//
// By default, a [Handler] that always fails is called forever. Set RetryPauses or [ThenDeadLetter] in
// the [ConsumerConfig] to dead-letter its message. [Client.ConsumeBatches] handles many messages at a
// time, [Producer.Call] waits for a reply, and [Client.Read] reads a stream.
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
