package apitypes

// Policy gives arguments to the queues and exchanges whose names match a pattern.
type Policy struct {
	Vhost      string         `json:"vhost"`
	Name       string         `json:"name"`
	Pattern    string         `json:"pattern"`
	ApplyTo    string         `json:"apply-to"`
	Definition map[string]any `json:"definition"`
	Priority   int64          `json:"priority"`
}

// PolicyLoss tells how many messages a queue without consumers would drop if a policy changed.
type PolicyLoss struct {
	Queue       string `json:"queue"`
	Messages    uint64 `json:"messages"` // ready, delayed, or waiting for a retry
	Dropped     uint64 `json:"dropped"`
	Estimated   bool   `json:"estimated"`    // a byte limit decides, and the messages' sizes may differ
	DeadLetters bool   `json:"dead_letters"` // the queue would have a dead-letter exchange
}
