package broker

import (
	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// memoryPerMessage is the memory that a broker needs, as a multiple of its largest message. Up to
// seven copies of a message are in memory on its way to the log and to a consumer. The default
// memory limit is 40 % of the machine's memory, and the copies must fit in the remaining memory.
const memoryPerMessage = 16

// largestMessage returns the largest body that a broker accepts on a machine with the given memory,
// in bytes. An argument of 0 means that the amount of memory is unknown.
func (c Config) largestMessage(memory int64) int64 {
	if memory <= 0 {
		return c.MaxMessageSize
	}
	return min(c.MaxMessageSize, memory/memoryPerMessage)
}

// memoryNeeded returns the bytes of memory that a broker needs to accept MaxMessageSize.
func (c Config) memoryNeeded() int64 { return c.MaxMessageSize * memoryPerMessage }

// warnOfMessageSize logs a warning if this machine has too little memory for c.MaxMessageSize.
func warnOfMessageSize(c Config) {
	if largest := c.largestMessage(machine.Memory()); largest < c.MaxMessageSize {
		c.Logger.Warn("too little memory for --max-message-size: messages larger than the limit are refused",
			"limit", bytesize.Format(largest), "configured", bytesize.Format(c.MaxMessageSize), "memory needed", bytesize.Format(c.memoryNeeded()))
	}
}

// largestProperties returns the size of the largest properties that fit into a content header frame.
func (c Config) largestProperties() int {
	const contentHead = 12 // the bytes before the properties
	return c.FrameMax - contentHead
}
