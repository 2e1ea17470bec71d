package convert

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// undescribed returns a value without its descriptors. Clients show a value so if they don't know its descriptor.
func undescribed(v amqp10.Value) amqp10.Value {
	for v.Kind == amqp10.Described {
		r := v.Elements()
		r.Next()
		v = r.Next()
	}
	return v
}

// HidesUserID reports whether a message has a user-id that Publish would leave out of the properties. The broker
// checks only those, but consumers of AMQP 1.0 get the original sections. So it must refuse such a message.
func HidesUserID(sections *amqp10.Message) bool {
	r := sections.Properties.Elements()
	r.Next() // message-id
	user := undescribed(r.Next())
	text, isText := user.Text()
	return user.Kind != amqp10.Null && (!isText || len(text) > math.MaxUint8)
}
