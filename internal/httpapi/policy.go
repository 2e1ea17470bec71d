package httpapi

// Policy gives arguments to the queues and exchanges whose names match a pattern.
type Policy struct {
	Vhost      string         `json:"vhost"`
	Name       string         `json:"name"`
	Pattern    string         `json:"pattern"`
	ApplyTo    string         `json:"apply-to"`
	Definition map[string]any `json:"definition"`
	Priority   int64          `json:"priority"`
}

// PolicyLoss tells how many ready messages a queue would drop at once if a policy changed.
type PolicyLoss struct {
	Queue       string `json:"queue"`
	Ready       uint64 `json:"messages_ready"`
	Dropped     uint64 `json:"dropped"`
	Estimated   bool   `json:"estimated"`    // a byte limit decides, and the messages' sizes may differ
	DeadLetters bool   `json:"dead_letters"` // the queue would have a dead-letter exchange
}
