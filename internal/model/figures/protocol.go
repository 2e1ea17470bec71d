package figures

// Protocol holds the counts of the clients of one protocol.
type Protocol struct {
	Counters
	Published
	Consumers, Publishers int
	Errors                map[uint16]uint64 // the errors that the stream protocol has sent, by code
}

// These are RabbitMQ's labels for protocols in its metrics. STOMP's are "STOMP 1.0" to "STOMP 1.2".
const (
	LabelAMQP091 = "amqp091"
	LabelAMQP10  = "amqp10"
	LabelMQTT31  = "mqtt310"
	LabelMQTT311 = "mqtt311"
	LabelMQTT5   = "mqtt50"
	LabelStream  = "stream"
)
