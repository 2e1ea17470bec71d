package apitypes

// BrokerPage says where a broker serves the web page and the HTTP API.
type BrokerPage struct {
	Name string `json:"name"`
	// Host is the name or IP address under which the other brokers know this one. It stands in for a
	// listener's wildcard address. It is empty for a single broker.
	Host string `json:"host"`
	// Listeners holds the HTTP and HTTPS listeners. It is null if the broker did not answer.
	Listeners []Listener `json:"listeners"`
}
