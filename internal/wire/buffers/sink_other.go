//go:build !unix

package buffers

import "io"

type rawSink struct{}

func (*rawSink) open(io.Writer)                  {}
func (*rawSink) usable() bool                    { return false }
func (*rawSink) write([]byte, Slot) (int, error) { panic("amqp: no raw sink on this system") }
