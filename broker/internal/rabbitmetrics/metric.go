package rabbitmetrics

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/internal/figures"
)

// family is a group of metrics that /metrics/detailed selects by name.
type family struct {
	name    string
	metrics []metric
}

// metric describes one metric. Its name has no prefix yet.
type metric struct {
	name, help string
	kind       prometheus.ValueType
	labels     []string
	ofObjects  bool // labels say which queue, channel, …
	largest    bool // aggregate by maximum, because a sum would be meaningless
	// total returns a counter's aggregate. It includes deleted objects, so that it never falls.
	total     func(*figures.Totals) uint64
	each      func(s *snapshot, add func(value float64, labels ...string))
	histogram func(*snapshot, *prometheus.Desc) prometheus.Metric
}

const (
	gauge   = prometheus.GaugeValue
	counter = prometheus.CounterValue
)

type number interface {
	int | int64 | uint32 | uint64 | float64
}

func counted(m metric, total func(*figures.Totals) uint64) metric {
	m.total = total
	return m
}

func largest(m metric) metric {
	m.largest = true
	return m
}

// one returns a metric with a single value for the broker.
func one[N number](kind prometheus.ValueType, name, help string, get func(*snapshot) N) metric {
	return metric{name: name, help: help, kind: kind, each: func(s *snapshot, add func(float64, ...string)) { add(float64(get(s))) }}
}

// total returns a metric that reads figures.Totals.
func total[N number](kind prometheus.ValueType, name, help string, get func(*figures.Totals) N) metric {
	return one(kind, name, help, func(s *snapshot) N {
		t := s.totals()
		return get(&t)
	})
}

// protocol is the value of the "protocol" label.
const protocol = "amqp091"

func ofProtocol(m metric) metric {
	each := m.each
	m.labels = []string{"protocol"}
	m.each = func(s *snapshot, add func(float64, ...string)) {
		each(s, func(value float64, _ ...string) { add(value, protocol) })
	}
	return m
}

// objects describes how to list and label the objects of one kind.
type objects[T any] struct {
	labels []string
	list   func(*snapshot) []T
	name   func(*T) []string
}

var (
	queues = objects[admin.Queue]{
		[]string{"vhost", "queue"}, func(s *snapshot) []admin.Queue { return s.queues() },
		func(q *admin.Queue) []string { return []string{admin.Label(q.Vhost), admin.Label(q.Name)} },
	}
	exchanges = objects[admin.Exchange]{
		[]string{"vhost", "exchange"}, func(s *snapshot) []admin.Exchange { return s.exchanges() },
		func(x *admin.Exchange) []string { return []string{admin.Label(x.Vhost), admin.Label(x.Name)} },
	}
	channels = objects[admin.Channel]{
		[]string{"channel"}, func(s *snapshot) []admin.Channel { return s.channels() },
		func(c *admin.Channel) []string { return []string{c.Name} },
	}
	connections = objects[admin.Connection]{
		[]string{"connection"}, func(s *snapshot) []admin.Connection { return s.connections() },
		func(c *admin.Connection) []string { return []string{c.Name} },
	}
	groups = objects[admin.Group]{
		[]string{"group"}, func(s *snapshot) []admin.Group { return s.groups() },
		func(g *admin.Group) []string { return []string{strconv.FormatUint(uint64(g.ID), 10)} },
	}
)

// each returns a metric with one series per object.
func each[T any, N number](of objects[T], kind prometheus.ValueType, name, help string, get func(*T) N) metric {
	return metric{name: name, help: help, kind: kind, labels: of.labels, ofObjects: true, each: func(s *snapshot, add func(float64, ...string)) {
		list := of.list(s)
		for i := range list {
			add(float64(get(&list[i])), of.name(&list[i])...)
		}
	}}
}

// queueCounter returns a per-queue counter. It omits the queues whose counters could not be read.
func queueCounter(name, help string, get func(*admin.Queue) uint64) metric {
	readable := queues
	readable.list = func(s *snapshot) []admin.Queue {
		list, stale := s.queues(), func(q admin.Queue) bool { return q.Stale }
		if slices.ContainsFunc(list, stale) {
			return slices.DeleteFunc(slices.Clone(list), stale)
		}
		return list
	}
	return each(readable, counter, name, help, get)
}
