package entry

// These names extend AMQP 0-9-1, so that a publisher that has its messages safe elsewhere pushes none over a limit.
const (
	// WithinLimitsCapability is the capability of a server that takes WithinLimitsHeader. Other servers store the
	// header, and a cluster below format level 8 refuses it.
	WithinLimitsCapability = "mirrormq_within_limits"
	// WithinLimitsHeader is a boolean header of a publish. If it is true, a queue without room for the message refuses
	// it, whatever the queue's overflow mode, and drops or dead-letters nothing. The server removes the header.
	WithinLimitsHeader = "x-mirrormq-within-limits"
)
