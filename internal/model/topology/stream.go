package topology

import (
	"math"
	"strconv"
	"time"
)

// StreamLevel is the format level from which streams exist.
const StreamLevel = 4

// IsStream reports whether the queue keeps its messages for any number of readers.
func (q *Queue) IsStream() bool { return q.Type == "stream" }

// ParseAge parses an age as x-max-age and x-stream-offset give it: a positive number and one of the
// units Y, M, D, h, m and s. As in RabbitMQ, a month has 30 days and a year 365.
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
