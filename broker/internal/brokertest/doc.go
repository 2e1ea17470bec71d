// Package brokertest starts brokers and clusters in a test's process, and drives them through the
// public Go API, AMQP and HTTP. Tests import it as bt.
//
//	StartBroker, StartCluster   start brokers on free loopback ports, and stop them when the test ends
//	Raw                         an AMQP client that sends and expects single frames
//	Client                      an amqp091-go channel that fails the test on any error
//	Request, Get                call the HTTP API
//	Eventually                  waits for a condition
//
// The test packages in broker/tests need only this package. The tests in the package broker also inject
// faults and inspect state, through broker/export_test.go.
//
// Each test has its own brokers and calls t.Parallel, unless it measures the whole process. Set
// MIRRORMQ_TEST_LOG=1 to see the brokers' whole logs; a failed test shows their last lines.
package brokertest
