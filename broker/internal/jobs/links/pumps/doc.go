// Package pumps passes messages from one broker to another, for shovels, federation links and migrations.
//
// [Dial] connects an [End] (end.go, uri.go), and [Dial10] one that speaks AMQP 1.0. A [Pump] consumes at one end, publishes
// at the other, and then acks. It has a pure machine that decides (transfer.go), and a driver that does the I/O (driver.go).
// once.go numbers the messages, so that a MirrorMQ stores each exactly once.
package pumps
