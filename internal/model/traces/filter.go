package traces

// Filter selects the messages of one vhost that meet all its conditions. An empty field is no condition.
type Filter struct {
	Vhost     string `json:"vhost"`
	MessageID string `json:"message_id,omitempty"`
	// Header names a header that the message must have. Value is its text, or its number or boolean as text.
	Header string `json:"header,omitempty"`
	Value  string `json:"value,omitempty"`
	// RoutingKey is a pattern as in a topic exchange. A dead letter also matches by its first routing key.
	RoutingKey string `json:"routing_key,omitempty"`
	// Bodies asks for Step.Properties and Step.Body.
	Bodies bool `json:"bodies,omitempty"`
}
