package stompserver

import (
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
)

// addStreamOptions turns a subscription's headers into the arguments of a stream's consumer.
func addStreamOptions(options amqp.Table, f *stomp.Frame) (err error) {
	const offset = "x-stream-offset"
	start := f.Text(offset, "")
	switch form, value, _ := strings.Cut(start, "="); {
	case start == "":
	case start == "first", start == "last", start == "next":
		options[offset] = start
	case form == "offset":
		options[offset], err = number(offset, []byte(value), 0, 1<<62)
	case form == "timestamp":
		var seconds int64
		seconds, err = number(offset, []byte(value), 0, 1<<62)
		options[offset] = time.Unix(seconds, 0)
	default:
		err = refuse("Invalid header", "%s %.40q: want first, last, next, offset=N or timestamp=N", offset, start)
	}
	if filter, found := f.Header("x-stream-filter"); found {
		var values []any
		for value := range strings.SplitSeq(string(filter), ",") {
			values = append(values, value)
		}
		options["x-stream-filter"], options["x-stream-match-unfiltered"] = values, flag(f, "x-stream-match-unfiltered", false)
	}
	return err
}
