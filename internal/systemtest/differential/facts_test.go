package differential

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// fact names one value that a broker has shown, such as the field "basic.deliver/Redelivered" of the object
// "channel 3, method 1".
type fact struct{ object, field string }

// facts holds the values, each with its type.
type facts map[fact]string

// add adds a value. It takes tables and lists apart.
func (f facts) add(object, field string, value any) {
	switch v := value.(type) {
	case amqp.Table:
		f.add(object, field, map[string]any(v))
	case map[string]any:
		f[fact{object, field}] = "table"
		for key, inner := range v {
			f.add(object, field+"/"+key, inner)
		}
	case []any:
		f[fact{object, field}] = "list"
		for i, inner := range v {
			f.add(object, fmt.Sprint(field, "/", i), inner)
		}
	case time.Time:
		f[fact{object, field}] = "a time"
	default:
		f[fact{object, field}] = fmt.Sprintf("%T %v", v, v)
	}
}

// addFields adds the fields of a struct.
func (f facts) addFields(t testing.TB, object, field string, value any) {
	text, err := json.Marshal(value)
	testsupport.Must(t, err)
	var fields any
	testsupport.Must(t, json.Unmarshal(text, &fields))
	f.add(object, field, fields)
}

// addMethods adds the methods in the order of each channel. Different channels have no order.
func (f facts) addMethods(t testing.TB, methods []received) {
	counts := make(map[uint16]int)
	for _, r := range methods {
		counts[r.channel]++
		object := fmt.Sprintf("channel %d, method %d", r.channel, counts[r.channel])
		f.addFields(t, object, r.method.ID().String(), r.method)
		if !r.method.ID().HasContent() {
			continue
		}
		if r.properties.Headers["x-death"] != nil {
			f.add(object, "dead letter", r.properties.Headers)
		} else {
			f.add(object, "headers", r.properties.Headers)
		}
		f[fact{object, "body"}] = fmt.Sprintf("%.10s of %d bytes", r.body, len(r.body))
		properties := r.properties
		properties.Headers = nil
		properties.Present &^= amqp.FlagHeaders // Libraries show no headers like an empty table.
		f.addFields(t, object, "properties", properties)
	}
}

// difference is a fact with two values. A value is empty if its broker lacks the fact.
type difference struct {
	fact
	theirs, ours string
}

func (d difference) String() string {
	return fmt.Sprintf("%s, %s: RabbitMQ has %q, MirrorMQ %q", d.object, d.field, d.theirs, d.ours)
}

// compare returns the differences that the manual doesn't list.
func compare(theirs, ours facts) (lines []string) {
	all := maps.Clone(theirs)
	maps.Copy(all, ours)
	for name := range all {
		if d := (difference{name, theirs[name], ours[name]}); d.theirs != d.ours && !isKnown(d) {
			lines = append(lines, d.String())
		}
	}
	slices.Sort(lines)
	return lines
}

func TestAnAddedHeaderAndAnotherTypeAreDifferences(t *testing.T) {
	deliver := func(headers amqp.Table) facts {
		f := facts{}
		f.addMethods(t, []received{{channel: 3, method: &amqp.BasicDeliver{}, properties: amqp.Properties{Headers: headers}}})
		return f
	}
	got := compare(deliver(amqp.Table{"n": int64(1), "same": "x"}), deliver(amqp.Table{"n": int32(1), "same": "x", "x-new": true}))
	want := []string{
		`channel 3, method 1, headers/n: RabbitMQ has "int64 1", MirrorMQ "int32 1"`,
		`channel 3, method 1, headers/x-new: RabbitMQ has "", MirrorMQ "bool true"`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the differences %q, want %q", got, want)
	}
}
