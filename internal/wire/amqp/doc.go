// Package amqp is the codec of AMQP 0-9-1 as RabbitMQ speaks it: frames, methods, content headers,
// field tables and protocol errors. It only encodes and decodes: it has no connection or channel
// state, no goroutines and no clock.
//
// A connection opens with the eight bytes of ProtocolHeader. The rest is frames (AMQP 0-9-1,
// section 4.2.3). Integers are big-endian.
//
//	0      1         3         7                 7+size
//	+------+---------+---------+-----------------+------+
//	| type | channel |  size   | payload         | 0xCE |
//	+------+---------+---------+-----------------+------+
//	 octet   short      long      size octets     octet
//
//	type 1, method:     class short | method short | arguments
//	type 2, header:     class short | weight short (0) | body size longlong | properties
//	type 3, body:       bytes of the body
//	type 8, heartbeat:  nothing, on channel 0
//
// Properties (section 4.2.6.1) are 16 flag bits, with the first property in bit 15, followed by the
// values of the present properties in flag order. In this package "properties" means exactly those
// bytes, flags included. They pass unchanged from the publisher to the log and to the consumers.
//
// A field table is a 32-bit length in bytes, followed by entries. Each entry is a short string, a
// type octet and a value. The type letters follow RabbitMQ's dialect, not the specification (see
// https://www.rabbitmq.com/amqp-0-9-1-errata#section_3):
//
//	t bool     b int8     B uint8    s int16    u uint16   I int32    i uint32
//	l int64    L int64    f float32  d float64  D decimal (scale octet, int32)
//	S long string         x long bytes          T seconds since 1970, 64 bits
//	A array: its length in bytes (32 bits), then the type and value of each element
//	F table    V nothing
//
// Each AMQP method that is not on a hot path is a struct with the Go methods Parse and Append
// (methods_gen.go, generated from the specification's XML). The AMQP methods on the publish and
// deliver paths also have views: structs whose fields point into the frame's bytes. To encode those
// AMQP methods, use the Append functions that take byte slices. The views and these functions don't
// allocate.
//
// Malformed input never causes a panic. It yields an *Error with the reply code for closing the
// channel or connection. Encoding has preconditions instead of errors, because the broker checks all
// data when it arrives. For example, encoding a short string longer than 255 bytes panics.
package amqp

//go:generate go run ./gen
