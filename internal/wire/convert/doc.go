// Package convert converts messages between AMQP 0-9-1 and AMQP 1.0, by RabbitMQ's rules.
// docs/reference/conversions.md lists them.
//
// Streams store what AppendAMQP10 returns, and all copies of a stream must be equal. So its output for a
// given message must never change. It has these sections:
//
//	header                   durable, priority, ttl; only if one of them is set
//	message annotations      x-exchange, x-routing-key, x-basic-type, the headers x-… and CC in their
//	                         order, x-opt-mirrormq-properties
//	properties               ids, user, reply-to, content type and encoding, time, group; only if one is set
//	application properties   the other headers, except tables and arrays; only if there is a table of headers
//	data                     the body
//
// Some properties and headers have no exact form in AMQP 1.0: a cluster id, a decimal, a text that is
// not UTF-8, a table that is not named x-…. A message with any of them also gets the annotation
// x-opt-mirrormq-properties, a binary with all its properties as AMQP 0-9-1 encodes them. The Decoder
// prefers that annotation to the sections. An annotation with only the inexact parts would be
// smaller, but the Decoder would have to merge two sets of headers.
package convert
