package apitypes

import (
	"encoding/json"
	"math"
	"strconv"
)

// Rate is a change per second. An unknown rate is NaN, so a sum that includes one is unknown too.
// Unknown rates are left out of JSON.
type Rate float64

// UnknownRate returns the rate of a counter that could not be measured.
func UnknownRate() Rate { return Rate(math.NaN()) }

// Known reports whether the rate was measured.
func (r Rate) Known() bool { return !math.IsNaN(float64(r)) }

// IsZero reports whether the rate is unknown. The JSON option omitzero therefore leaves out an
// unknown rate, but keeps a rate of 0.
func (r Rate) IsZero() bool { return !r.Known() }

// Details is RabbitMQ's "…_details" object.
type Details struct {
	Rate Rate `json:"rate,omitzero"`
	// The history fields below are included only on request. The newest sample comes first.
	Samples     []Sample `json:"samples,omitempty"`
	Average     *float64 `json:"avg,omitempty"`
	AverageRate *float64 `json:"avg_rate,omitempty"`
}

// Sample is a value at a point in time.
type Sample struct {
	Value uint64 `json:"sample"`
	Time  int64  `json:"timestamp"` // milliseconds since the Unix epoch
}

// Add adds another broker's rate and samples to d. The other broker may not have taken the newest
// sample yet. So for each sample of d, Add uses the other broker's latest sample that was taken at the
// same time or earlier.
func (d *Details) Add(other *Details) {
	d.Rate += other.Rate
	theirs := other.Samples
	for i := range d.Samples {
		for len(theirs) > 0 && theirs[0].Time > d.Samples[i].Time {
			theirs = theirs[1:]
		}
		if len(theirs) > 0 {
			d.Samples[i].Value += theirs[0].Value
		}
	}
	for _, sum := range []struct{ to, more *float64 }{{d.Average, other.Average}, {d.AverageRate, other.AverageRate}} {
		if sum.to != nil && sum.more != nil {
			*sum.to += *sum.more
		}
	}
}

// MessageStats is a message_stats object, which holds counters of messages. Each counter is written
// as two JSON fields, NAME and NAME_details.
type MessageStats struct {
	Ack, Confirm, Deliver, DeliverGet, DeliverNoAck, DropUnroutable Counter
	Get, GetEmpty, GetNoAck, Publish, Redeliver, ReturnUnroutable   Counter
}

// Counter is a total number of messages with its recent rate.
type Counter struct {
	Total uint64
	Details
}

type namedCounter struct {
	name    string
	counter *Counter
}

// named returns the counters with their names, in RabbitMQ's (alphabetical) order.
func (m *MessageStats) named() [12]namedCounter {
	return [...]namedCounter{
		{"ack", &m.Ack},
		{"confirm", &m.Confirm},
		{"deliver", &m.Deliver},
		{"deliver_get", &m.DeliverGet},
		{"deliver_no_ack", &m.DeliverNoAck},
		{"drop_unroutable", &m.DropUnroutable},
		{"get", &m.Get},
		{"get_empty", &m.GetEmpty},
		{"get_no_ack", &m.GetNoAck},
		{"publish", &m.Publish},
		{"redeliver", &m.Redeliver},
		{"return_unroutable", &m.ReturnUnroutable},
	}
}

// Add adds another broker's counters and rates.
func (m *MessageStats) Add(other *MessageStats) {
	to := m.named()
	for i, from := range other.named() {
		to[i].counter.Total += from.counter.Total
		to[i].counter.Add(&from.counter.Details)
	}
}

// MarshalJSON implements json.Marshaler. It writes rates with one decimal place, as RabbitMQ does.
// It avoids building a map, because there may be many queues.
func (m MessageStats) MarshalJSON() ([]byte, error) {
	b := make([]byte, 0, 1024)
	separator := byte('{')
	for _, n := range m.named() {
		b = append(b, separator, '"')
		b = append(b, n.name...)
		b = append(b, `":`...)
		b = strconv.AppendUint(b, n.counter.Total, 10)
		b = append(b, `,"`...)
		b = append(b, n.name...)
		b = append(b, `_details":`...)
		// A known rate without samples is the common case, and is written by hand. Package json writes the others.
		if n.counter.Samples != nil || !n.counter.Rate.Known() {
			details, err := json.Marshal(n.counter.Details)
			if err != nil {
				return nil, err
			}
			b = append(b, details...)
		} else {
			b = strconv.AppendFloat(append(b, `{"rate":`...), float64(n.counter.Rate), 'f', 1, 64)
			b = append(b, '}')
		}
		separator = ','
	}
	return append(b, '}'), nil
}

// UnmarshalJSON implements json.Unmarshaler. RabbitMQ omits counters that it has not used yet.
func (m *MessageStats) UnmarshalJSON(text []byte) error {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(text, &fields); err != nil {
		return err
	}
	for _, n := range m.named() {
		if total, ok := fields[n.name]; ok {
			if err := json.Unmarshal(total, &n.counter.Total); err != nil {
				return err
			}
		}
		if details, ok := fields[n.name+"_details"]; ok {
			n.counter.Rate = UnknownRate() // It stays unknown if the details have no rate.
			if err := json.Unmarshal(details, &n.counter.Details); err != nil {
				return err
			}
		}
	}
	return nil
}
