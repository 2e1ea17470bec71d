package amqp10clients

// The positions of the fields that the clients read or set by name, from sections 2.7 and 3.5.
const (
	beginNextOutgoingID = 1
	beginIncomingWindow = 2

	attachName          = 0
	attachHandle        = 1
	attachIsReceiver    = 2
	attachSndSettleMode = 3
	attachRcvSettleMode = 4
	attachSource        = 5
	attachTarget        = 6
	attachInitialCount  = 9

	flowNextIncomingID = 0
	flowIncomingWindow = 1
	flowNextOutgoingID = 2
	flowHandle         = 4
	flowDeliveryCount  = 5
	flowLinkCredit     = 6
	flowDrain          = 8
	flowProperties     = 10

	transferHandle     = 0
	transferDeliveryID = 1
	transferSettled    = 4
	transferMore       = 5

	dispositionIsReceiver = 0
	dispositionFirst      = 1
	dispositionLast       = 2
	dispositionSettled    = 3
	dispositionState      = 4

	detachHandle = 0
	detachError  = 2

	terminusAddress        = 0
	terminusDurable        = 1
	terminusDynamic        = 4
	sourceDistributionMode = 6
	sourceFilter           = 7
	sourceCapabilities     = 10
)

// The positions of the fields of a message's header and properties, from section 3.2.
const (
	headerFirstAcquirer = 3
	headerDeliveryCount = 4

	propertyMessageID     = 0
	propertyUserID        = 1
	propertyTo            = 2
	propertySubject       = 3
	propertyReplyTo       = 4
	propertyCorrelationID = 5
)

// The values of snd-settle-mode and rcv-settle-mode.
const (
	modeUnsettled uint8 = 0
	modeSettled   uint8 = 1
	modeSecond    uint8 = 1
)
