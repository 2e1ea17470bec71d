package client

import amqp091 "github.com/rabbitmq/amqp091-go"

const (
	// identityKey is both the consumer argument that asks for identities, and the header that holds one.
	identityKey = "x-mirrormq-identity"
	// identityCapability is announced by brokers that know identityKey. At any other broker, a header of that
	// name comes from the publisher, and proves nothing.
	identityCapability = "mirrormq_message_identity"
)

// cutIdentity removes the broker's header from a delivery, and returns its value.
func (s *subscription) cutIdentity(d *amqp091.Delivery) string {
	if !s.identifies {
		return ""
	}
	identity, _ := d.Headers[identityKey].([]byte)
	delete(d.Headers, identityKey)
	return string(identity)
}
