package queueargs

import "github.com/mirrormq/mirrormq/internal/amqp"

// republished is the field of a table of x-death with its count when a client published the
// message.
const republished = "count-at-publish"

// MarkDeaths notes in the headers of a client's publish that the deaths in x-death are of
// another message, which the client copied them from.
func MarkDeaths(headers amqp.Table) {
	events, _ := headers["x-death"].([]any)
	for _, event := range events {
		if table, _ := event.(amqp.Table); table["queue"] != nil {
			table[republished] = deaths(table)
		}
	}
}

// DiedSincePublish reports whether a message has died as a table of x-death says since a
// client published it.
func DiedSincePublish(table amqp.Table) bool {
	before, marked := amqp.Integer(table[republished])
	return !marked || deaths(table) > before
}

func deaths(table amqp.Table) int64 {
	count, _ := amqp.Integer(table["count"])
	return count
}
