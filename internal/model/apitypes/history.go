package apitypes

// History is the response of GET /api/history: the backlog and the traffic of the whole cluster. All
// lists have one element for each timestamp. It is a MirrorMQ extension.
type History struct {
	Timestamps []int64 `json:"timestamps"` // in ms since 1970, the oldest first

	Ready   []uint64 `json:"messages_ready"`
	Unacked []uint64 `json:"messages_unacknowledged"`
	Delayed []uint64 `json:"messages_delayed"`

	// A rate is the average number of messages per second since the previous timestamp.
	Publish    []float64 `json:"publish_rate"`
	Deliver    []float64 `json:"deliver_get_rate"`
	Ack        []float64 `json:"ack_rate"`
	Redeliver  []float64 `json:"redeliver_rate"`
	Unroutable []float64 `json:"unroutable_rate"` // dropped and returned messages

	// Current holds the rates between the last two samples. It is nil until there are two samples.
	Current *CurrentRates `json:"current,omitempty"`
	// Uncounted lists the running brokers whose clients are missing from the current rates.
	Uncounted []string `json:"uncounted_brokers,omitempty"`
}

// CurrentRates holds messages per second.
type CurrentRates struct {
	Publish    float64 `json:"publish_rate"`
	Deliver    float64 `json:"deliver_get_rate"`
	Ack        float64 `json:"ack_rate"`
	Redeliver  float64 `json:"redeliver_rate"`
	Unroutable float64 `json:"unroutable_rate"`
}
