package apitypes

import "time"

// A trace records the steps of selected messages, such as a publish, a delivery or an ack. All steps of one message
// form its story.

// TraceFilter selects the messages that meet all its conditions. An empty field is no condition.
type TraceFilter struct {
	MessageID string `json:"message_id,omitempty"`
	// With AnyID, a message also matches if MessageID equals its correlation id, its W3C trace id, or its MQTT
	// client id or topic.
	AnyID bool `json:"any_id,omitempty"`
	// Header names a header that the message must have, and Value is that header as text.
	Header string `json:"header,omitempty"`
	Value  string `json:"value,omitempty"`
	// RoutingKey is a pattern, as in a topic exchange.
	RoutingKey string `json:"routing_key,omitempty"`
}

// TraceRequest starts a trace. A number that is 0 selects its default.
type TraceRequest struct {
	TraceFilter
	Bodies      bool  `json:"bodies"`          // the trace also keeps the start of each body
	Spans       bool  `json:"spans,omitempty"` // the steps also go to the OpenTelemetry collector
	ForSeconds  int64 `json:"for_seconds"`     // how long the trace records
	KeepSeconds int64 `json:"keep_seconds"`    // how long it keeps each step
	MaxBytes    int64 `json:"max_bytes"`       // of its steps, on each broker that has a replica
}

// Trace records the steps of messages.
type Trace struct {
	Vhost string `json:"vhost"`
	Name  string `json:"name"`
	User  string `json:"user"`
	TraceRequest
	Running bool      `json:"running"`
	Paused  bool      `json:"paused,omitempty"` // recording pauses, because a broker is close to its disk alarm
	Started time.Time `json:"started"`
	Ends    time.Time `json:"ends"` // when it will stop, or has stopped
}

// Stories is the result of a search in a trace. A position counts the trace's steps from 0 on.
type Stories struct {
	Stories []Story `json:"stories"` // newest first
	// Before is the position to pass with the next request, to search the older steps. It is nil if there are none.
	Before *uint64 `json:"before"`
	// End is the position of the next step, where a client that follows the trace continues.
	End     uint64 `json:"end"`
	Running bool   `json:"running"`
	// Steps and Bytes are what the trace holds. Removed counts the steps that were removed because of KeepSeconds
	// or MaxBytes.
	Steps   uint64     `json:"steps"`
	Bytes   uint64     `json:"bytes"`
	Removed uint64     `json:"removed"`
	Gaps    []TraceGap `json:"gaps"` // all of them, oldest first
}

// TraceGap says that the trace lacks some steps that happened at one broker.
type TraceGap struct {
	Broker string `json:"broker"`
	Steps  uint64 `json:"steps"` // 0 if the number is unknown
	// Time is when the gap was last reported. It is absent while the broker can't be reached.
	Time time.Time `json:"time,omitzero"`
	Text string    `json:"text"`
}

// Story is the path of one message.
type Story struct {
	MessageID     string            `json:"message_id"`
	CorrelationID string            `json:"correlation_id,omitempty"`
	TraceID       string            `json:"trace_id,omitempty"`
	Exchange      string            `json:"exchange"`
	RoutingKey    string            `json:"routing_key"`
	Size          int               `json:"size"`
	Headers       map[string]string `json:"headers,omitempty"`
	// Payload is the start of the body, if the trace keeps bodies and the viewer may see this one.
	Payload  string      `json:"payload,omitempty"`
	Encoding string      `json:"payload_encoding,omitempty"`
	Steps    []StoryStep `json:"steps"` // each one follows its cause
	// Gaps holds the first few gaps in which steps of this story may be missing.
	Gaps []TraceGap `json:"gaps,omitempty"`
	// Notes say where the message was last seen, and what the story lacks.
	Notes []string `json:"notes,omitempty"`
}

// StoryStep is one thing that has happened to a message. Kind names it, such as a publish or a delivery, and Text
// describes it for people. Package traces lists the kinds and their reasons.
type StoryStep struct {
	Position   uint64    `json:"position"`
	Time       time.Time `json:"time"`
	Broker     string    `json:"broker"`
	Kind       string    `json:"kind"`
	Reason     string    `json:"reason,omitempty"`
	Queue      string    `json:"queue,omitempty"`
	Queues     []string  `json:"queues,omitempty"`
	User       string    `json:"user,omitempty"`
	Connection string    `json:"connection,omitempty"`
	Consumer   string    `json:"consumer,omitempty"`
	Text       string    `json:"text"`
}
