// Package delays measures brokers with millions of delayed messages: memory, lateness, the time of
// a restart, and the confirms of other queues. `make measure NAME=delays` runs it.
package delays
