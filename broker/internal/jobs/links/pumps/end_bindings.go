package pumps

import (
	"encoding/binary"

	codec "github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// SortBindings makes the socket sort the arguments of exchange.bind and exchange.unbind.
//
// amqp091-go writes a table's fields in random order. RabbitMQ sorts only the outermost table of a
// binding's arguments, but the argument x-bound-from holds nested tables. Without sorting, RabbitMQ
// would not find such a binding again, and could not remove it.
func (s *socket) SortBindings() { s.sortsBindings.Store(true) }

// withSortedArguments encodes p again if it is one whole frame with exchange.bind or exchange.unbind.
// The library writes a frame of up to 4 KiB in one piece.
func withSortedArguments(p []byte) []byte {
	if len(p) <= frameHead || p[0] != codec.FrameMethod || int(binary.BigEndian.Uint32(p[3:])) != len(p)-frameHead-1 {
		return p
	}
	m, _ := codec.ParseMethod(p[frameHead : len(p)-1]) // After an error m is nil.
	switch m.(type) {
	case *codec.ExchangeBind, *codec.ExchangeUnbind:
		if sorted := codec.AppendMethod(nil, binary.BigEndian.Uint16(p[1:]), m); len(sorted) == len(p) {
			return sorted
		}
	}
	return p
}
