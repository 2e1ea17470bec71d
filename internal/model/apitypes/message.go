package apitypes

// Message is a message fetched from a queue.
type Message struct {
	Size        int    `json:"payload_bytes"`
	Redelivered bool   `json:"redelivered"`
	Exchange    string `json:"exchange"`
	RoutingKey  string `json:"routing_key"`
	Remaining   uint32 `json:"message_count"`
	Properties  any    `json:"properties"`
	Payload     string `json:"payload"`
	Encoding    string `json:"payload_encoding"` // "string" or "base64"
}

// Route lists the queues that a message would reach. It is a MirrorMQ extension.
type Route struct {
	Queues []string `json:"queues"`
}

// Routed says whether a published message reached a queue.
type Routed struct {
	Routed bool `json:"routed"`
	// Duplicate is set if all its queues have dropped the message because of its deduplication key.
	Duplicate bool `json:"duplicate,omitempty"`
}
