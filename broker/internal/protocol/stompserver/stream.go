package stompserver

import (
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
)

// addStreamOptions turns the headers of a subscription to a stream into a consumer's arguments, as RabbitMQ does.
func addStreamOptions(options amqp.Table, f *stomp.Frame) (err error) {
	const offset, filter, unfiltered = "x-stream-offset", "x-stream-filter", "x-stream-match-unfiltered"
	if text := f.Text(filter, ""); text != "" {
		var values []any
		for value := range strings.SplitSeq(text, ",") {
			values = append(values, value)
		}
		options[filter], options[unfiltered] = values, flag(f, unfiltered, false)
	}
	switch kind, digits, _ := strings.Cut(f.Text(offset, ""), "="); kind {
	case "":
	case "offset":
		options[offset], err = number(offset, []byte(digits), 0, 1<<62)
	case "timestamp":
		var seconds int64
		seconds, err = number(offset, []byte(digits), 0, 1<<40)
		options[offset] = time.Unix(seconds, 0)
	default:
		options[offset] = kind
	}
	return err
}
