// Package queueargs translates queue x-arguments and publish headers into settings for the state
// machine (package queue) and into quorums (package replicate). It has no state and does no I/O.
//
// The package validates the headers of publishes. It assumes that queue arguments are valid,
// because topology.CheckNewQueue checked them when the queue was declared.
//
//	argument of a queue                   read by             used by
//	x-message-ttl, x-expires,             Settings            metadata, which creates the queue
//	x-max-length, x-max-length-bytes,                         in its group; package queue
//	x-overflow, x-max-priority,                               then applies them
//	x-delivery-limit,
//	x-single-active-consumer
//	x-delayed-retry-…                     Retry               Defaults.Settings, amqp091
//	x-ack-quorum                          AckQuorums.OfQueue  amqp091, for each route
//	x-dead-letter-exchange,               DeadLetterExchange  deadletter, queuegroup, amqp091
//	x-dead-letter-routing-key
//	x-queue-leader-locator,               LeaderLocator       metadata, which chooses the group
//	x-queue-master-locator
//
//	header of a publish                   read by
//	x-ack-quorum                          AckQuorums.ParseHeaders
//	x-producer, x-producer-sequence       AckQuorums.ParseHeaders
//	x-delay, x-opt-delivery-time          ParseDelay
//
// # From a publish to an op
//
//  1. amqp091 calls ParseHeaders. An invalid header closes the channel with 406.
//  2. AckQuorums.ForPublish combines the quorum of the target queues with the quorum in the header.
//  3. PublishOptions.AppendProducerSequence and AppendPublish write the op that enqueues the
//     message. The message's body follows the op.
//
// These steps run for each message, and allocate nothing unless there is an error.
package queueargs
