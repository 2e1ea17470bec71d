package pumps

import (
	"context"
	"strconv"
	"strings"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"
)

// offsetFilter says where a link begins in a stream. A broker repeats a filter in its answer if it applies it.
const offsetFilter = "rabbitmq:stream-offset-spec"

// MayHaveStreams reports whether the broker is RabbitMQ 4 or later, or says so as MirrorMQ does. Such a broker accepts
// the offset filter for any queue. Others may refuse it.
func (e *end10) MayHaveStreams() bool {
	properties := e.conn.Properties()
	version, _ := properties["version"].(string)
	major, _, _ := strings.Cut(version, ".")
	n, _ := strconv.Atoi(major)
	return properties["product"] == "RabbitMQ" && n >= 4
}

// filtersFrom returns the filters for a StreamCursor.Start.
func filtersFrom(start any) []amqp10.LinkFilter {
	switch offset := start.(type) {
	case nil:
		start = "next"
	case int64:
		start = uint64(offset)
	}
	return []amqp10.LinkFilter{amqp10.NewLinkFilter(offsetFilter, 0, start)}
}

func takesOffset(link *amqp10.Receiver) bool { return link.LinkSourceFilterValue(offsetFilter) != nil }

// deliveryWithOffset is like deliveryOf, but after an error the delivery still has its offset in a stream.
func deliveryWithOffset(m *amqp10.Message) (amqp091.Delivery, error) {
	d, err := deliveryOf(m)
	if offset, hasOffset := m.Annotations[StreamOffset].(int64); hasOffset {
		if d.Headers == nil {
			d.Headers = amqp091.Table{}
		}
		d.Headers[StreamOffset] = offset
	}
	return d, err
}

// Peek returns a stream's first message from an offset on, or nil if the broker answers but sends none in time.
func (r *receiver) Peek(ctx context.Context, offset int64, patience time.Duration) (*amqp091.Delivery, error) {
	link, err := r.session.NewReceiver(ctx, r.address, &amqp10.ReceiverOptions{Credit: -1, Filters: filtersFrom(offset)})
	if err != nil {
		return nil, r.fail(err)
	}
	if !takesOffset(link) {
		return nil, ErrNoStream
	}
	if err := link.IssueCredit(1); err != nil {
		return nil, r.fail(err)
	}
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var first *amqp091.Delivery
	m, err := link.Receive(limited, nil)
	switch {
	case err == nil:
		d, _ := deliveryWithOffset(m) // Its checksum was taken from the same result.
		first = &d
		err = link.ReleaseMessage(ctx, m) // RabbitMQ repeats the filter for a queue too.
	case limited.Err() != nil:
		err = ctx.Err()
	}
	if err == nil {
		err = link.Close(ctx)
	}
	return first, r.fail(err)
}
