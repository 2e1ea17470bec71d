package queueargs

import "github.com/mirrormq/mirrormq/internal/wire/amqp"

// republished is the name of a field in an x-death entry. When a client publishes the message,
// the entry's "count" is copied into this field.
const republished = "count-at-publish"

// MarkDeaths marks the x-death entries in a client's publish as inherited: the client copied them
// from another message.
func MarkDeaths(headers amqp.Table) {
	events, _ := headers["x-death"].([]any)
	for _, event := range events {
		if table, _ := event.(amqp.Table); table["queue"] != nil {
			table[republished] = deaths(table)
		}
	}
}

// DiedSincePublish reports whether an x-death entry records a death that happened after a client
// published the message.
func DiedSincePublish(table amqp.Table) bool {
	before, marked := amqp.Integer(table[republished])
	return !marked || deaths(table) > before
}

func deaths(table amqp.Table) int64 {
	count, _ := amqp.Integer(table["count"])
	return count
}
