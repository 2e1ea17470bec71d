package amqp10server

// AMQP 1.0 identifies a field by its position in a list. These are the positions, in amqp10.Fields, of the fields
// that the broker reads.

// A field of open (section 2.7.1).
const openProperties = 9

// The fields of begin (section 2.7.2).
const (
	beginNextOutgoingID = 1
	beginIncomingWindow = 2
)

// The fields of attach (section 2.7.3).
const (
	attachName          = 0
	attachHandle        = 1
	attachIsReceiver    = 2 // the role
	attachSndSettleMode = 3
	attachRcvSettleMode = 4
	attachSource        = 5
	attachTarget        = 6
	attachInitialCount  = 9
	attachProperties    = 13
)

// The fields of flow (section 2.7.4).
const (
	flowNextIncomingID = 0
	flowIncomingWindow = 1
	flowHandle         = 4
	flowDeliveryCount  = 5
	flowLinkCredit     = 6
	flowDrain          = 8
	flowEcho           = 9
)

// The fields of transfer (section 2.7.5).
const (
	transferHandle        = 0
	transferDeliveryID    = 1
	transferMessageFormat = 3
	transferSettled       = 4
	transferMore          = 5
	transferState         = 7
	transferResume        = 8
	transferAborted       = 9
)

// The fields of disposition (section 2.7.6).
const (
	dispositionIsReceiver = 0 // the role
	dispositionFirst      = 1
	dispositionLast       = 2
	dispositionSettled    = 3
	dispositionState      = 4
)

// The fields of detach (section 2.7.7).
const (
	detachHandle = 0
	detachClosed = 1
)

// The fields of the outcome modified (section 3.4.5).
const (
	modifiedDeliveryFailed    = 0
	modifiedUndeliverableHere = 1
	modifiedAnnotations       = 2
)

// The fields of a terminus, which is a source or a target (sections 3.5.3 and 3.5.4).
const (
	terminusAddress        = 0
	terminusDurable        = 1
	terminusExpiryPolicy   = 2
	terminusTimeout        = 3
	terminusDynamic        = 4
	sourceDistributionMode = 6
	sourceFilter           = 7
	sourceCapabilities     = 10
)
