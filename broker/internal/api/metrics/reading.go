package metrics

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// These aliases keep the rows of the table of metrics short.
type (
	totals     = figures.Totals
	counters   = figures.Counters
	node       = apitypes.Node
	queue      = apitypes.Queue
	channel    = apitypes.Channel
	connection = apitypes.Connection
	group      = apitypes.ClusterGroup
	exchange   = apitypes.Exchange
	link       = apitypes.Link
)

// A reading gets a metric's values from a snapshot. It has either a series function or a
// histogram function, never both.
type reading struct {
	labels    []string
	series    func(*snapshot, addSeries)
	histogram func(*snapshot, *prometheus.Desc) prometheus.Metric
	// aggregate, if set, returns a single value that replaces all the series at the RabbitMQ-compatible
	// endpoint /metrics.
	aggregate func(*snapshot) float64
	// isOnlyPerObject leaves the metric out at that endpoint.
	isOnlyPerObject bool
	// standIn, if set, adds series without names in place of those that the audience may not see.
	standIn func(s *snapshot, hidden []float64, add addSeries)
}

type addSeries func(value float64, labels ...string)

type number interface {
	int | int64 | uint32 | uint64 | float64
}

// labelled returns a reading that is never aggregated.
func labelled(series func(*snapshot, addSeries), labels ...string) reading {
	return reading{labels: labels, series: series}
}

// one returns a reading of a single value for the whole broker.
func one[N number](get func(*snapshot) N) reading {
	return labelled(func(s *snapshot, add addSeries) { add(float64(get(s))) })
}

// total returns a reading of one of the broker's totals.
func total[N number](get func(totals) N) reading {
	return one(func(s *snapshot) N { return get(s.totals()) })
}

// objects describes how to list and label the objects of one kind.
type objects[T any] struct {
	labels []string
	list   func(*snapshot) []T
	values func(*T) []string // returns an object's label values
	skip   func(*T) bool     // may be nil
	// mayRepeat is set if two objects can have the same labels, as the two connections of a local shovel do.
	mayRepeat bool
}

func (o objects[T]) without(skip func(*T) bool) objects[T] {
	o.skip = skip
	return o
}

var (
	queues = objects[queue]{
		labels: []string{"vhost", "queue"}, list: func(s *snapshot) []queue { return s.queues() },
		values: func(q *queue) []string { return []string{label(q.Vhost), label(q.Name)} },
	}
	exchanges = objects[exchange]{
		labels: []string{"vhost", "exchange"}, list: func(s *snapshot) []exchange { return s.exchanges() },
		values: func(x *exchange) []string { return []string{label(x.Vhost), label(x.Name)} },
	}
	channels = objects[channel]{
		labels: []string{"channel"}, list: func(s *snapshot) []channel { return s.channels() },
		values: func(c *channel) []string { return []string{label(c.Name)} }, mayRepeat: true,
	}
	connections = objects[connection]{
		// RabbitMQ calls the label of a connection "channel" too.
		labels: []string{"connection", "channel"}, list: func(s *snapshot) []connection { return s.connections() },
		values: func(c *connection) []string { return []string{label(c.Name), label(c.Name)} }, mayRepeat: true,
	}
	groups = objects[group]{
		labels: []string{"group"}, list: func(s *snapshot) []group { return s.groups() },
		values: func(g *group) []string { return []string{fmt.Sprint(g.ID)} },
	}
	brokers = objects[apitypes.Broker]{
		labels: []string{"broker"}, list: func(s *snapshot) []apitypes.Broker { return s.cluster().Brokers },
		values: func(b *apitypes.Broker) []string { return []string{b.Name} },
	}
	// judgedBrokers lists the brokers whose health is known.
	judgedBrokers = objects[apitypes.Broker]{
		labels: []string{"broker", "state", "cause"}, list: brokers.list, values: healthLabels,
		skip: func(b *apitypes.Broker) bool { return !b.Running || b.State == string(memberlist.Standby) },
	}
	unwellBrokers = judgedBrokers.without(func(b *apitypes.Broker) bool { return b.Health == nil })

	logins = objects[apitypes.LoginAttempts]{
		labels: []string{"protocol"}, list: func(s *snapshot) []apitypes.LoginAttempts { return s.node().LoginAttempts },
		values: func(a *apitypes.LoginAttempts) []string { return []string{a.Protocol} },
	}

	allLinks = objects[link]{list: func(s *snapshot) []link { return s.links() }, values: func(*link) []string { return nil }}
	links    = objects[link]{
		labels: []string{"vhost", "kind", "name", "upstream"}, list: (*snapshot).linksWithSeries,
		values: func(l *link) []string { return []string{label(l.Vhost), l.Kind, label(l.Name), label(l.Upstream)} },
	}
	namedExchanges = objects[exchange]{
		labels: []string{"vhost", "exchange", "type"}, list: exchanges.list, skip: func(x *exchange) bool { return x.Name == "" },
		values: func(x *exchange) []string { return append(exchanges.values(x), x.Type) },
	}
	// vhosts has one entry per vhost: its default exchange. Each vhost has exactly one of those.
	vhosts = objects[exchange]{
		labels: []string{"vhost"}, list: exchanges.list, skip: func(x *exchange) bool { return x.Name != "" },
		values: func(x *exchange) []string { return []string{label(x.Vhost)} },
	}
	// replicas lists the groups that this broker has a replica of.
	replicas = groups.without(func(g *group) bool { return g.Role == apitypes.RoleNone })
	// countedQueues lists the queues whose counters could be read.
	countedQueues = queues.without(func(q *queue) bool { return q.Stale })
	// keyedQueues lists the queues that are ordered by key.
	keyedQueues = queues.without(func(q *queue) bool { return q.Arguments["x-group-header"] == nil })
	// deadLetteringQueues lists the queues that have delivered dead letters.
	deadLetteringQueues = queues.without(func(q *queue) bool { return q.Stale || q.DeadLettered == 0 })
	// stampedQueues lists the queues whose first message has a timestamp.
	stampedQueues = objects[queue]{
		labels: queues.labels, values: queues.values, list: func(s *snapshot) []queue { return s.queuesWithHeads() },
		skip: func(q *queue) bool { return q.HeadTimestamp == nil },
	}
	// typedQueues adds the labels of RabbitMQ's queue_info.
	typedQueues = objects[queue]{
		labels: []string{"vhost", "queue", "queue_type", "membership"}, list: queues.list,
		values: func(q *queue) []string { return append(queues.values(q), queueModule(q.Type), "leader") },
	}
	// delayingQueues lists the queues that have delayed messages.
	delayingQueues = queues.without(func(q *queue) bool { return q.Delayed == 0 })
)

// each returns a reading with one series per object. The aggregate is the sum of the series.
func each[T any, N number](of objects[T], get func(*T) N) reading {
	r := labelled(func(s *snapshot, add addSeries) {
		list := of.list(s)
		for i := range list {
			if of.skip == nil || !of.skip(&list[i]) {
				add(float64(get(&list[i])), of.values(&list[i])...)
			}
		}
	}, of.labels...).aggregatedBy(func(a, b float64) float64 { return a + b })
	if of.mayRepeat {
		return r.summingRepeats()
	}
	return r
}

// summingRepeats adds up the series that have the same labels. Prometheus would refuse the whole scrape for them.
func (r reading) summingRepeats() reading {
	single := r.series
	r.series = func(s *snapshot, add addSeries) {
		const separator = "\xff" // No label has it, because labels are UTF-8.
		sums := make(map[string]float64)
		single(s, func(value float64, labels ...string) { sums[strings.Join(labels, separator)] += value })
		for labels, sum := range sums {
			add(sum, strings.Split(labels, separator)...)
		}
	}
	return r
}

func (r reading) aggregatedBy(combine func(a, b float64) float64) reading {
	r.aggregate = func(s *snapshot) (result float64) {
		r.series(s, func(value float64, _ ...string) { result = combine(result, value) })
		return result
	}
	return r
}

// withTotal takes a counter's aggregate from the broker's totals. The totals include deleted
// objects, so the aggregate never decreases.
func (r reading) withTotal(get func(totals) uint64) reading {
	r.aggregate = func(s *snapshot) float64 { return float64(get(s.totals())) }
	return r
}

// neverAggregated keeps a reading's labels at every endpoint.
func (r reading) neverAggregated() reading {
	r.aggregate = nil
	return r
}

// onlyPerObject marks a reading whose series have no meaningful aggregate.
func (r reading) onlyPerObject() reading {
	r.isOnlyPerObject = true
	return r
}

// count returns a reading of the number of objects that match.
func count[T any](of objects[T], match func(*T) bool) reading {
	return one(each(of, func(object *T) float64 { return boolean(match(object)) }).aggregate)
}

// byExchange returns a reading with a series for each channel and exchange.
func byExchange(get func(*counters) uint64) reading {
	return channelCounter("exchange", func(b *figures.Breakdown) []figures.NamedCounters { return b.Exchanges }, get)
}

// byQueue is like byExchange, for queues.
func byQueue(get func(*counters) uint64) reading {
	return channelCounter("queue", func(b *figures.Breakdown) []figures.NamedCounters { return b.Queues }, get)
}

// channelCounter returns a reading with a series for each part of a channel. The counts outside the parts have a series
// without vhost and name, so that a sum by channel is always the channel's count.
func channelCounter(kind string, parts func(*figures.Breakdown) []figures.NamedCounters, get func(*counters) uint64) reading {
	series := func(s *snapshot, add addSeries) {
		for _, c := range s.channels() {
			rest, named := get(&c.Counters), parts(cmp.Or(c.Breakdown, &figures.Breakdown{}))
			for i := range named {
				n := get(&named[i].Counters)
				add(float64(n), label(c.Name), label(c.Vhost), label(named[i].Name))
				rest -= n
			}
			if rest > 0 || len(named) == 0 {
				add(float64(rest), label(c.Name), "", "")
			}
		}
	}
	return labelled(series, "channel", "vhost", kind).summingRepeats().withTotal(func(t totals) uint64 { return get(&t.Counters) })
}

func exchangeCounter(get func(*exchange) uint64, sum func(totals) uint64) reading {
	return each(exchanges, get).withTotal(sum)
}

func queueModule(queueType string) string { return "rabbit_" + queueType + "_queue" }

// linksByState returns a reading of the number of matching links in each state.
func linksByState(match func(*link) bool, stateOf func(*link) string) reading {
	return labelled(func(s *snapshot, add addSeries) {
		counts := make(map[string]int)
		for _, l := range s.links() {
			if match(&l) {
				counts[stateOf(&l)]++
			}
		}
		for state, n := range counts {
			add(float64(n), state)
		}
	}, "status")
}

func shovelsByState(isStatic bool) reading {
	return linksByState(func(l *link) bool { return l.Kind == apitypes.LinkShovel && l.Static == isStatic }, func(l *link) string { return l.State })
}

func federationByState() reading {
	return linksByState(func(l *link) bool { return l.Kind == apitypes.LinkExchange || l.Kind == apitypes.LinkQueue }, func(l *link) string {
		if l.Down() {
			return "error"
		}
		return l.State
	})
}

func queueCounter(get func(*counters) uint64) reading {
	return each(countedQueues, func(q *queue) uint64 { return get(&q.Counters) }).withTotal(func(t totals) uint64 { return get(&t.Counters) })
}

func eachMirror[N number](get func(*apitypes.Mirror) N) reading {
	return labelled(func(s *snapshot, add addSeries) {
		for _, g := range s.groups() {
			for _, m := range g.Mirrors {
				add(float64(get(&m)), fmt.Sprint(g.ID), m.Name)
			}
		}
	}, "group", "mirror")
}

// queuePriorities adds a series for each priority of a queue that holds ready messages.
func queuePriorities(s *snapshot, add addSeries) {
	for _, q := range s.queues() {
		for priority, n := range q.ReadyByPriority {
			add(float64(n), label(q.Vhost), label(q.Name), fmt.Sprint(priority))
		}
	}
}

// totalPriorities sums the priorities of all queues, including the queues without series.
func totalPriorities(s *snapshot, add addSeries) {
	sums := make(map[uint8]uint64)
	for _, list := range [][]queue{s.queues(), s.omittedQueues} {
		for i := range list {
			for priority, n := range list[i].ReadyByPriority {
				sums[priority] += n
			}
		}
	}
	for priority, n := range sums {
		add(float64(n), fmt.Sprint(priority))
	}
}

// exchangesByType adds a series for each type that has exchanges.
func exchangesByType(s *snapshot, add addSeries) {
	counts := make(map[string]int)
	for _, x := range s.exchanges() {
		counts[x.Type]++
	}
	for name, n := range counts {
		add(float64(n), label(name))
	}
}

// eachExchangeType returns a reading with one series for each exchange type whose publishes are counted.
func eachExchangeType(get func(figures.ExchangeTraffic) uint64) reading {
	return labelled(func(s *snapshot, add addSeries) {
		for name, traffic := range s.totals().ExchangeTypes {
			add(float64(get(traffic)), name)
		}
	}, "type")
}

func bindingCounts(s *snapshot, add addSeries) {
	counts := make(map[apitypes.QueueName]int)
	for _, b := range s.source.Bindings() {
		counts[apitypes.QueueName{Vhost: b.Vhost, Name: b.Source}]++
	}
	each(namedExchanges, func(x *exchange) int { return counts[x.Key()] }).series(s, add)
}

// peerStates reports the connections between brokers as Erlang distribution links, because alerts written
// for RabbitMQ use that metric.
func peerStates(s *snapshot, add addSeries) {
	for _, b := range s.cluster().Brokers {
		if b.Name != s.node().Name {
			add(1+2*boolean(b.Running), b.Name)
		}
	}
}

func messageSizes(s *snapshot, desc *prometheus.Desc) prometheus.Metric {
	t, buckets, sum := s.totals(), make(map[float64]uint64), uint64(0)
	for i, n := range t.Sizes {
		sum += n
		if i < len(figures.MessageSizes) {
			buckets[float64(figures.MessageSizes[i])] = sum
		}
	}
	return prometheus.MustNewConstHistogram(desc, sum, float64(t.Bytes), buckets)
}

func boolean(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// label converts a name to a label value, which must be UTF-8. It quotes names that are not UTF-8.
// It also quotes names that begin with a quote, so that distinct names stay distinct.
func label(name string) string {
	if utf8.ValidString(name) && !strings.HasPrefix(name, `"`) {
		return name
	}
	return strconv.Quote(name)
}

func loginBackends(s *snapshot, add addSeries) {
	for name, down := range s.node().LoginBackendsDown {
		add(boolean(down), name)
	}
}

func eachBudget(get func(figures.Budget) int64) reading {
	return labelled(func(s *snapshot, add addSeries) {
		for _, b := range s.totals().Budgets {
			add(float64(get(b)), b.Name)
		}
	}, "budget")
}

func healthLabels(b *apitypes.Broker) []string {
	if b.Health == nil {
		return []string{b.Name, "well", "none"}
	}
	return []string{b.Name, string(b.Health.State), string(b.Health.Cause)}
}

func standbyLags(s *snapshot, add addSeries) {
	for _, b := range s.cluster().Standbys {
		lag := math.Inf(1)
		if b.Lag != nil {
			lag = *b.Lag
		}
		add(lag, b.Name)
	}
}
