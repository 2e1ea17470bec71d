package apitypes

// The reasons why a queue or an exchange may need an operator, most urgent first.
const (
	ReasonUnavailable    = "unavailable"
	ReasonDamaged        = "damaged"        // a disk has damaged messages, and no replica could supply them
	ReasonWaitsForRoom   = "waits_for_room" // the queue's dead letters or relocated messages can't go on
	ReasonDiscarding     = "discarding"     // rejected, expired or surplus messages reach no dead-letter queue
	ReasonReaderBehind   = "reader_behind"
	ReasonBrokenExchange = "broken_dead_letter_exchange"
	ReasonNotMirrored    = "not_mirrored"    // the queue has yet to move out of memory, as its policy says
	ReasonPaused         = "paused"          // an operator has paused the queue's deliveries
	ReasonNearLimit      = "near_limit"      // the queue has reached 90 % of its limit on messages or bytes
	ReasonUnroutable     = "unroutable"      // the only reason that concerns exchanges
	ReasonStuckConsumers = "stuck_consumers" // a consumer holds messages, and has long settled none
	ReasonRedeliveryLoop = "redelivery_loop"
	ReasonGrowing        = "growing"
	ReasonNoConsumers    = "no_consumers"
	ReasonOldMessages    = "old_messages"
	ReasonMQTTLimit      = "mqtt_limit" // its cases have only Case.MQTTLimit
	ReasonStandbyLags    = "standby_lags"
	ReasonZoneRisk       = "zone_risk"     // concerns the cluster, so its cases have an empty vhost
	ReasonWrongClock     = "wrong_clock"   // concerns a broker
	ReasonOtherCluster   = "other_cluster" // also concerns the cluster
	ReasonLevelHeld      = "level_held"    // only its hold keeps the format level from rising; it has no cases
)

// NotMirroredAdvice tells the operator what to do about a queue with ReasonNotMirrored.
const NotMirroredAdvice = "The queue is still in one broker's memory, and would be lost with it. It gets mirrored once all brokers are reachable and have room, and any upgrade is finished."

// PausedAdvice tells the operator what to do about a queue with ReasonPaused.
const PausedAdvice = "Its messages wait until you resume it, on the page or with mirrormq queue resume. TTLs and length limits still apply."

// Attention is one reason for attention, with the cases that have it. It is a MirrorMQ extension.
type Attention struct {
	Reason string `json:"reason"`
	Advice string `json:"advice"` // tells the operator what to do
	Count  int    `json:"count"`  // the number of cases; Cases may hold fewer
	Cases  []Case `json:"cases"`  // those with the most messages first
}

// Case is a queue, a consumer, an exchange, a zone or a broker that needs attention.
type Case struct {
	Vhost string `json:"vhost"`
	Queue string `json:"queue,omitempty"`
	// Exchange and RoutingKey come from a recent unroutable message, or from a queue's dead-letter
	// settings. They are pointers, because "" is a valid value for both.
	Exchange   *string `json:"exchange,omitempty"`
	RoutingKey *string `json:"routing_key,omitempty"`
	// Channel belongs to the client that holds, requeues or publishes the messages. ConsumerTag is empty if the
	// client uses basic.get, or if the consumer was cancelled.
	Channel     *ChannelDetails `json:"channel_details,omitempty"`
	ConsumerTag string          `json:"consumer_tag,omitempty"`
	// Messages depends on the reason. It normally counts the queue's messages. For ReasonDiscarding it counts the
	// lately discarded ones, for ReasonStuckConsumers those that the consumer holds, and for ReasonUnroutable those
	// that reached no queue.
	Messages uint64 `json:"messages,omitempty"`
	Returns  uint32 `json:"returns,omitempty"` // how often one message was requeued
	Age      int64  `json:"age,omitempty"`     // for how long the broker has seen the case, in ms
	// Cause says why the queue's dead messages reach no other queue, or would reach none (a figures.Discard). For
	// ReasonWaitsForRoom, it says why the queue's messages can't go on to other queues (a figures.Shortage). For a
	// broker that is not well, it is a HealthCause.
	Cause       string `json:"cause,omitempty"`
	DeadLetters bool   `json:"dead_letters,omitempty"` // the queue receives dead letters
	// MQTTLimit is the limit that is nearly reached, for ReasonMQTTLimit.
	MQTTLimit *MQTTLimit `json:"mqtt_limit,omitempty"`
	// Reader is the name of a stream's reader, if it has one. Messages is then its lag.
	Reader string `json:"reader,omitempty"`
	Missed uint64 `json:"missed,omitempty"` // the messages that the stream removed before the reader got them
	// Broker names the broker that belongs to another cluster or is not well, or the standby that lags.
	Broker string `json:"broker,omitempty"`
	// ClockAhead is that broker's Broker.ClockAhead, for ReasonWrongClock.
	ClockAhead int64 `json:"clock_ahead,omitempty"`
	// For ReasonDamaged, Messages counts the lost messages, and File keeps their bytes on Broker. Cause is
	// SetAside.Definitions, and AtLeast is SetAside.AtLeast. A case without a file counts the gaps of a stream.
	File    string `json:"file,omitempty"`
	AtLeast bool   `json:"at_least,omitempty"`
	// For ReasonZoneRisk, Groups lists the groups that would have no majority without Zone.
	Zone   string   `json:"zone,omitempty"`
	Groups []uint32 `json:"groups,omitempty"`
}

// ClientCases holds the cases that only a client's own broker can see, by reason.
type ClientCases map[string][]Case
