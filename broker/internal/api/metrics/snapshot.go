package metrics

import (
	"cmp"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// Source provides the data of the metrics. Its methods are called concurrently. Returned slices
// belong to the caller and need not be sorted.
type Source interface {
	Node() apitypes.Node
	// Totals returns the broker's totals. The sums over queues cover only the given queues.
	Totals([]apitypes.Queue) figures.Totals
	Log() apitypes.Log
	Groups() []apitypes.ClusterGroup
	// Cluster returns this broker's view of the members and of leader changes. It omits the groups.
	Cluster() apitypes.Cluster
	// LedQueues returns the queues that this broker leads, for Prometheus. Their Counters start at
	// zero when this broker becomes leader. Without that reset, a rate would spike when the broker
	// regains leadership. The caller must not export the Counters of a queue whose Stale flag is set.
	LedQueues() []apitypes.Queue
	// QueueNames returns the names of all queues, sorted by vhost and name. The list is shared and
	// must not be modified.
	QueueNames() []apitypes.QueueName
	Exchanges() []apitypes.Exchange
	Bindings() []apitypes.Binding // in any order
	Connections() []apitypes.Connection
	Channels() []apitypes.Channel
	// BrokenDownChannels is like Channels, and also sets their Breakdown.
	BrokenDownChannels() []apitypes.Channel
	// AddHeadTimestamps sets HeadTimestamp in as many of this broker's queues as it can within half a second. It reads
	// each new first message once, which may be on disk.
	AddHeadTimestamps([]apitypes.Queue)
	// Protocols divides the clients' counts by the protocols' labels. It may omit unused protocols.
	Protocols() map[string]figures.Protocol
	// StreamReaders returns this broker's readers, without LagAge. It adds each stored offset of the streams that
	// it leads, as an absent reader. An empty vhost or name selects all.
	StreamReaders(of apitypes.QueueName) []apitypes.StreamReader
	// AddLagAges sets LagAge in as many readers as it can within half a second. It reads the disk.
	AddLagAges([]apitypes.StreamReader)
	// ReportedLinks returns the links that are assigned to this broker. The topology's leader adds the
	// links that have no broker, so that one broker reports each link.
	ReportedLinks() []apitypes.Link
}

// snapshot holds the broker's data for one scrape. Each part is fetched lazily, at most once.
type snapshot struct {
	source            Source
	version, endpoint string
	audience          Audience
	omittedQueues     []queue // see limitQueues

	node        func() node
	log         func() apitypes.Log
	totals      func() totals
	cluster     func() apitypes.Cluster
	groups      func() []group
	queues      func() []queue // only the queues that this broker leads
	exchanges   func() []exchange
	channels    func() []channel
	connections func() []connection
	links       func() []link
	readers     func() []reader

	readersWithSeries func() []reader
	queuesWithHeads   func() []queue   // see forRabbitMQ
	protocol          figures.Protocol // see snapshot.of
}

// newSnapshot returns a snapshot with the queues and exchanges of the given vhosts. An empty list
// selects all vhosts.
func newSnapshot(source Source, version string, vhosts []string) *snapshot {
	unwanted := func(vhost string) bool { return len(vhosts) > 0 && !slices.Contains(vhosts, vhost) }
	readers := sync.OnceValue(func() []reader {
		return slices.DeleteFunc(source.StreamReaders(apitypes.QueueName{}), func(r reader) bool { return unwanted(r.Vhost) })
	})
	return &snapshot{
		readers: readers, readersWithSeries: sync.OnceValue(func() []reader { return chooseReaders(source, readers()) }),
		source: source, version: version,
		node: sync.OnceValue(source.Node), log: sync.OnceValue(source.Log), cluster: sync.OnceValue(source.Cluster),
		groups: sync.OnceValue(source.Groups), channels: sync.OnceValue(source.Channels), connections: sync.OnceValue(source.Connections),
		links: sync.OnceValue(source.ReportedLinks), totals: sync.OnceValue(func() totals { return source.Totals(nil) }),
		queues: sync.OnceValue(func() []queue {
			return slices.DeleteFunc(source.LedQueues(), func(q queue) bool { return unwanted(q.Vhost) })
		}),
		exchanges: sync.OnceValue(func() []exchange {
			return slices.DeleteFunc(source.Exchanges(), func(x exchange) bool { return unwanted(x.Vhost) })
		}),
	}
}

// forRabbitMQ adds the data that only RabbitMQ's metrics need.
func (s *snapshot) forRabbitMQ(endpoint string, derive func(*queue)) {
	s.endpoint = endpoint
	counted := s.queues
	s.queues = sync.OnceValue(func() []queue {
		list := counted()
		for i := range list {
			derive(&list[i])
		}
		return list
	})
	s.queuesWithHeads = sync.OnceValue(func() []queue {
		s.source.AddHeadTimestamps(s.queues())
		return s.queues()
	})
	if endpoint != aggregated {
		s.channels = sync.OnceValue(s.source.BrokenDownChannels)
	}
}

// of returns a snapshot with the totals of one protocol.
func (s snapshot) of(p figures.Protocol) *snapshot {
	s.protocol = p
	s.totals = func() totals { return totals{Counters: p.Counters, Published: p.Published, Consumers: p.Consumers} }
	return &s
}

// limitQueues limits how many queues get their own series. The totals still cover all queues. It
// costs O(queues · log queues).
func (s *snapshot) limitQueues(limit int) {
	all := s.queues()
	base.Sort(all, func(a, b queue) int { return a.Key().Compare(b.Key()) })
	s.omittedQueues = all[min(len(all), limit):]
	s.totals = sync.OnceValue(func() totals { return s.source.Totals(all) })
	s.queues = func() []queue { return all[:min(len(all), limit)] }
}

// linksWithSeries returns the links that get their own series. Links of kind LinkMove get none,
// because each move has a new name. If there are more than maxLinkSeries links, those that are down
// take precedence.
func (s *snapshot) linksWithSeries() []link {
	list := slices.DeleteFunc(slices.Clone(s.links()), func(l link) bool { return l.Kind == apitypes.LinkMove })
	base.Sort(list, func(a, b link) int { return cmp.Or(cmp.Compare(boolean(b.Down()), boolean(a.Down())), a.Compare(&b)) })
	return list[:min(len(list), maxLinkSeries)]
}
