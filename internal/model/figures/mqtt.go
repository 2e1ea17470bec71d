package figures

// MQTTDrop is a reason for which a broker has not sent a message to an MQTT client.
type MQTTDrop uint8

// The reasons. Each counts a message once for each client.
const (
	MQTTSlow        MQTTDrop = iota // a clean session's client does not keep up with its messages
	MQTTExpired                     // the message's expiry interval has passed
	MQTTTooLarge                    // the packet would exceed the client's limit
	MQTTNoTopic                     // the routing key is no topic of MQTT
	MQTTEnded                       // a clean session has ended before the message was sent
	MQTTWillRefused                 // the exchange has refused a will; it counts once
	MQTTReplaced                    // the sender's connection has lost its session; it counts once
	MQTTDrops                       // the number of reasons
)

func (d MQTTDrop) String() string {
	return [...]string{"slow_client", "expired", "too_large", "no_topic", "session_ended", "will_refused", "replaced_connection"}[d]
}

// MQTT holds the figures of MQTT. Dropped is this broker's count; the others hold for the whole cluster.
type MQTT struct {
	Sessions, SessionBytes, Retained, RetainedBytes int64
	QueueBytes                                      int64 // of the sessions' queues and their bindings
	MaxBytes                                        int64 // bounds the persistent sessions' part of SessionBytes, and separately the rest
	MaxRetainedBytes, MaxQueueBytes                 int64
	Dropped                                         [MQTTDrops]uint64
}
