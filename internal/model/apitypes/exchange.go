package apitypes

// Exchange is an exchange.
type Exchange struct {
	Name         string         `json:"name"`
	Vhost        string         `json:"vhost"`
	Type         string         `json:"type"`
	Durable      bool           `json:"durable"`
	AutoDelete   bool           `json:"auto_delete"`
	Internal     bool           `json:"internal"`
	Arguments    map[string]any `json:"arguments"`
	Policy       *string        `json:"policy,omitempty"`
	MessageStats ExchangeStats  `json:"message_stats"`
	// Alternate is the alternate exchange in force, from the argument or a policy. It is a MirrorMQ extension.
	Alternate string `json:"alternate_exchange,omitempty"`
	// These counts of this broker's publishes serve only Prometheus.
	Confirmed, Returned, Dropped uint64 `json:"-"`
}

// Key returns the exchange's vhost and name.
func (x *Exchange) Key() QueueName { return QueueName{Vhost: x.Vhost, Name: x.Name} }

// ExchangeStats counts the messages that an exchange receives, and the messages that it routes to
// queues and other exchanges.
type ExchangeStats struct {
	PublishIn  uint64  `json:"publish_in"`
	InDetails  Details `json:"publish_in_details"`
	PublishOut uint64  `json:"publish_out"`
	OutDetails Details `json:"publish_out_details"`
}

// Add adds another broker's counters and rates.
func (s *ExchangeStats) Add(other *ExchangeStats) {
	s.PublishIn += other.PublishIn
	s.PublishOut += other.PublishOut
	s.InDetails.Add(&other.InDetails)
	s.OutDetails.Add(&other.OutDetails)
}

// Totals returns the exchange's counters, always in the same order.
func (s *ExchangeStats) Totals() []*uint64 { return []*uint64{&s.PublishIn, &s.PublishOut} }

// Binding leads from an exchange to a queue or to another exchange.
type Binding struct {
	Source          string         `json:"source"`
	Vhost           string         `json:"vhost"`
	Destination     string         `json:"destination"`
	DestinationType string         `json:"destination_type"`
	RoutingKey      string         `json:"routing_key"`
	Arguments       map[string]any `json:"arguments"`
	PropertiesKey   string         `json:"properties_key"` // identifies the binding among those with the same two ends
	// EncodedArguments is the sort key for bindings that differ only in their arguments.
	EncodedArguments string `json:"-"`
}

// ToExchange reports whether the destination is an exchange.
func (b *Binding) ToExchange() bool { return b.DestinationType == "exchange" }
