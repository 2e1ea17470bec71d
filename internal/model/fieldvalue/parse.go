package fieldvalue

import (
	"math"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// AckQuorum parses an x-ack-quorum argument or header: "leader", "majority", "all", or a positive
// number of replicas as an integer or a string. It returns any of the three words unchanged, and a
// number as a decimal string.
func AckQuorum(v any) (string, bool) {
	if s, ok := v.(string); ok {
		switch s {
		case "leader", "majority", "all":
			return s, true
		}
		n, err := strconv.Atoi(s)
		return strconv.Itoa(n), err == nil && n > 0
	}
	n, ok := amqp.Integer(v)
	return strconv.FormatInt(n, 10), ok && n > 0
}

// ParseAge parses an age as x-max-age and x-stream-offset give it: a positive number and one of the units Y, M, D,
// h, m and s. As in RabbitMQ, a month has 30 days and a year 365. An age is capped at half of the longest Duration,
// about 146 years.
func ParseAge(text string) (time.Duration, bool) {
	if text == "" {
		return 0, false
	}
	const day = 24 * time.Hour
	unit := map[byte]time.Duration{'Y': 365 * day, 'M': 30 * day, 'D': day, 'h': time.Hour, 'm': time.Minute, 's': time.Second}[text[len(text)-1]]
	n, err := strconv.ParseUint(text[:len(text)-1], 10, 63)
	if err != nil || unit == 0 || n == 0 {
		return 0, false
	}
	return time.Duration(min(n, uint64(math.MaxInt64/2/unit))) * unit, true
}
