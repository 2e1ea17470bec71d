// Package amqp10 is the codec of AMQP 1.0's types (part 1 of the specification) and of the sections of
// a message (section 3.2). It doesn't allocate, and the values that it reads alias their input.
//
// A value begins with a code. The code's upper four bits give the layout. Integers are big-endian.
//
//	0x4_ to 0x9_   code | 0, 1, 2, 4, 8 or 16 bytes                 numbers, times, UUIDs
//	0xa_, 0xb_     code | size | bytes                              binaries, strings, symbols
//	0xc_, 0xd_     code | size | count | values                     lists, maps (key, value, key, …)
//	0xe_, 0xf_     code | size | count | code | values without code arrays
//	0x00           code | descriptor, a value | value               described values
//
// Size and count take one byte in the first form, and four in the second. The size counts the bytes
// that follow it.
//
// A message is a sequence of described values, its sections. Each section is optional:
//
//	header | delivery annotations | message annotations | properties | application properties | body… | footer
//
// Malformed input never causes a panic, and the work is linear in the input's length. For this
// purpose, the package refuses two things that the specification allows: values that are nested more
// than 64 deep, and arrays with more elements than bytes. It doesn't check that strings are UTF-8,
// that symbols are ASCII, or that a map's keys differ.
//
// The Append functions choose the shortest encoding. Streams store their output, so it must never change.
// Neither may the set of bodies that Message.Parse accepts, which decides how streams store a body.
package amqp10
