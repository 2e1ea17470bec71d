// Package links tests shovels and federation between real processes of MirrorMQ and RabbitMQ. Run it
// with `make suite NAME=links`.
//
// All tests share one RabbitMQ and one MirrorMQ, which start when a test first needs them. Each test
// works in vhosts of its own, so the tests run in parallel.
package links
