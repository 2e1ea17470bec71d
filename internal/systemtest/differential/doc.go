// Package differential plays seeded random scripts of ordinary AMQP 0-9-1 calls on RabbitMQ 4 and on
// MirrorMQ, step by step, and demands the same frames, headers, queue counts and fields of the HTTP API.
//
//	client_test.go    a connection that records every frame
//	facts_test.go     turns frames and JSON into named values, and compares them
//	pair_test.go      sends each call to both brokers, and waits until they agree
//	script_test.go    draws the steps; queues_test.go, messages_test.go and alarm_test.go have them
//	lists_test.go     compares the lists of the HTTP API
//	known_test.go     the deliberate differences, each with its place in the manual
//
// `make suite NAME=differential` runs it.
package differential
