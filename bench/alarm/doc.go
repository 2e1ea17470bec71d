// Package alarm has a timer for pauses below a millisecond, which pace the publishers and delay the bytes between brokers.
package alarm
