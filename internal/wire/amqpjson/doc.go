// Package amqpjson writes AMQP's field values and messages as JSON, and reads them back exactly.
//
// A value has two parts. The first is plain JSON, which any script can read. The second has the same shape, and
// names the types that plain JSON doesn't tell:
//
//	{"id":"a7", "n":5,       "price":1.50,           "seen":[1, "2026-01-31T08:00:00Z"]}
//	{           "n":"int32", "price":"decimal 1.50", "seen":[null, "timestamp"]}
//
// Tags inside the values would need no second part. But every script would have to look through them, RabbitMQ
// couldn't import our definitions, and a user's table could be mistaken for a tag.
//
// Tools such as jq turn every number into a double. If that would lose something, the type repeats the exact
// number after a space. The repeated number applies only as long as nobody has changed the value.
//
// The manual describes the format for users, in docs/reference/message-files.md.
package amqpjson
