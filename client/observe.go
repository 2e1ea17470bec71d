package client

import "context"

// Observer is called for each publish and each handled delivery, for traces and metrics. Package
// client/otel implements it for OpenTelemetry. Its methods are called on hot paths, from many
// goroutines.
type Observer interface {
	// Publish is called before a message is sent. It may add headers, such as a trace context, but
	// must not modify the caller's header table: it must make a copy first. The returned function, if
	// not nil, is called once with the result, which is nil for a confirmed message.
	Publish(ctx context.Context, m *Message) func(error)
	// Process is called before each call of a handler, and returns the handler's context. The
	// returned function, if not nil, is called with the handler's error.
	Process(ctx context.Context, d *Delivery) (context.Context, func(error))
}
