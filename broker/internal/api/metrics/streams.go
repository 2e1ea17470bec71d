package metrics

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// maxReaderSeries limits how many readers of streams get their own series.
const maxReaderSeries = 1000

type reader = apitypes.StreamReader

// families returns all metrics. The rows for streams are built for each scrape, so they take no memory in between.
func families() []family {
	streams := queues.without(func(q *queue) bool { return q.QueueStream == nil })
	return slices.Concat(table, []family{
		{ownOnly, "", readerMetrics()},
		{perProtocol, "", streamErrors()},
		{standard, "queue_metrics", []metric{
			{counter, "", "stream_segments", "Segments of the stream.", each(streams, func(q *queue) uint64 { return q.Segments })},
		}},
		{standard, "stream_consumer_metrics", []metric{
			{gauge, "", "stream_consumer_max_offset_lag", "Highest lag among the stream's readers at this broker, in messages.",
				labelled(highestLags, "vhost", "queue").aggregatedBy(math.Max)},
		}},
	})
}

func readerMetrics() []metric {
	readers := objects[reader]{
		labels: []string{"vhost", "queue", "reader", "position"}, list: func(s *snapshot) []reader { return s.readersWithSeries() },
		values: func(r *reader) []string { return new(readerLabels(r))[:] },
	}
	return []metric{
		{gauge, "stream_reader_lag_messages", "", "Messages after the reader's position, which is live or stored.",
			each(readers, func(r *reader) uint64 { return *r.Lag })},
		{gauge, "stream_reader_lag_seconds", "", "Age of the oldest message after the reader's position.",
			each(readers.without(func(r *reader) bool { return r.LagAge == nil }), func(r *reader) float64 { return float64(*r.LagAge) / 1000 })},
		{gauge, "stream_reader_retention_used_ratio", "", "Rises from 0 to 1, at which retention removes the reader's next message.",
			each(readers.without(func(r *reader) bool { return r.RetentionUsed == nil }), (*reader).Risk).worstIfHidden(slices.Max)},
	}
}

func readerLabels(r *reader) [4]string {
	position := "live"
	if r.State == apitypes.ReaderAbsent {
		position = "stored"
	}
	return [...]string{label(r.Vhost), label(r.Stream), label(r.Title()), position}
}

// chooseReaders returns the readers that get series: those nearest to being overtaken. Of the readers
// that share their labels, it keeps the one that is furthest behind.
func chooseReaders(source Source, all []reader) (chosen []reader) {
	measured := slices.DeleteFunc(slices.Clone(all), func(r reader) bool { return r.Lag == nil })
	base.Sort(measured, func(a, b reader) int {
		return cmp.Or(cmp.Compare(b.Risk(), a.Risk()), cmp.Compare(*b.Lag, *a.Lag), a.Key().Compare(b.Key()), cmp.Compare(a.Title(), b.Title()))
	})
	seen := make(map[[4]string]bool)
	for _, r := range measured {
		if labels := readerLabels(&r); !seen[labels] && len(chosen) < maxReaderSeries {
			seen[labels] = true
			chosen = append(chosen, r)
		}
	}
	source.AddLagAges(chosen)
	return chosen
}

func highestLags(s *snapshot, add addSeries) {
	highest := make(map[apitypes.QueueName]uint64)
	for _, r := range s.readers() {
		if r.State == apitypes.ReaderActive && r.Lag != nil {
			highest[r.Key()] = max(highest[r.Key()], *r.Lag+r.Missed)
		}
	}
	for stream, lag := range highest {
		add(float64(lag), label(stream.Vhost), label(stream.Name))
	}
}

func streamErrors() (rows []metric) {
	for code, name := range base.InKeyOrder(map[proto.Code]string{
		proto.NoStream:           "stream_does_not_exist",
		proto.SubscriptionExists: "subscription_id_already_exists",
		proto.NoSubscription:     "subscription_id_does_not_exist",
		proto.StreamExists:       "stream_already_exists",
		proto.StreamUnavailable:  "stream_not_available",
		proto.UnknownMechanism:   "sasl_mechanism_not_supported",
		proto.LoginRefused:       "authentication_failure",
		proto.SASLError:          "sasl_error",
		proto.SASLChallenge:      "sasl_challenge",
		proto.OnlyLoopback:       "sasl_authentication_failure_loopback",
		proto.VhostRefused:       "vhost_access_failure",
		proto.UnknownFrame:       "unknown_frame",
		proto.FrameTooLarge:      "frame_too_large",
		proto.InternalError:      "internal_error",
		proto.AccessRefused:      "access_refused",
		proto.PreconditionFailed: "precondition_failed",
		proto.NoPublisher:        "publisher_does_not_exist",
	}) {
		sent := labelled(func(s *snapshot, add addSeries) {
			if s.protocol.Errors != nil {
				add(float64(s.protocol.Errors[uint16(code)]))
			}
		})
		help := fmt.Sprintf("Frames of the stream protocol that were sent with the code %d.", uint16(code))
		rows = append(rows, metric{counter, "", "global_stream_error_" + name + "_total", help, sent})
	}
	return rows
}
