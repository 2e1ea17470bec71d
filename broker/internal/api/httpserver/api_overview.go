package httpserver

import (
	"cmp"
	"net/http"
	"runtime"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// summaryHandlers serves the overview, histories, events and the reasons for attention.
type summaryHandlers struct {
	*local
	source           summarySource
	peers            *peers
	defaultQueueType string
	release          string
	clientAPI        *clientHandlers
	exchangeAPI      *exchangeHandlers
	mqttAPI          *mqttHandlers
	queueAPI         *queueHandlers
	reporters        others // for the sampler, whose timeouts must not make requests skip a broker
}

type summarySource interface {
	Others
	Queues() []apitypes.Queue // in any order
	Node() apitypes.Node
	Totals([]apitypes.Queue) figures.Totals
	Cluster() apitypes.Cluster
	QueueNames() []apitypes.QueueName
}

func (s *summaryHandlers) overview(w http.ResponseWriter, r *http.Request, _ []string) {
	source, viewer := s.source, viewerOf(r)
	node, totals := source.Node(), s.totals()
	whole := s.sampler.Broker(windowsOf(r))
	queues := apitypes.QueueTotals{
		MessagesDetails: whole.Messages(), ReadyDetails: whole.Ready(), UnackedDetails: whole.Unacked(), DelayedDetails: whole.Delayed(),
	}
	if !viewer.has(monitoring) {
		queues = s.narrow(&totals, viewer)
	}
	queues.Messages, queues.Ready = totals.MessagesReady+totals.MessagesUnacked+totals.MessagesDelayed, totals.MessagesReady
	queues.Unacked, queues.Delayed, queues.Bytes = totals.MessagesUnacked, totals.MessagesDelayed, totals.MessagesBytes
	cluster := source.Cluster()
	v := apitypes.Overview{
		ManagementVersion: apitypes.FollowedRabbitMQ, RabbitMQVersion: apitypes.FollowedRabbitMQ,
		Runtime: runtime.Version(), RuntimeInFull: runtime.Version(),
		ProductName: "MirrorMQ", ProductVersion: s.release,
		ClusterName: cluster.ClusterName, FormatLevel: cluster.FormatLevel, RatesMode: "basic",
		DefaultQueueType: cmp.Or(s.defaultQueueType, "classic"), TakesOperatorPolicies: true,
		MessageStats: *whole.Stats(&totals.Counters), ChurnRates: s.sampler.ChurnRates(&totals), QueueTotals: queues,
		ObjectTotals: apitypes.ObjectTotals{
			Channels: totals.Channels, Connections: totals.Connections, Consumers: totals.Consumers,
			Exchanges: totals.Exchanges, Queues: totals.Queues,
		},
	}
	for _, kind := range topology.ExchangeKinds() {
		v.ExchangeTypes = append(v.ExchangeTypes, apitypes.ExchangeType{Name: kind, Enabled: true})
	}
	if viewer.has(monitoring) {
		listeners := append([]apitypes.Listener{}, node.Listeners...) // Copy the list, because addOthers appends to it.
		v.Node, v.Listeners = node.Name, &listeners
	}
	s.addOthers(w, r, &v)
	if v.Listeners != nil {
		contexts := apitypes.ContextsOf(*v.Listeners)
		v.Contexts = &contexts
	}
	writeObject(w, r, v)
}

// totals returns the current totals. If there are many queues, the sums over all queues are not
// recomputed, but taken from the last periodic sample.
func (s *summaryHandlers) totals() figures.Totals {
	source := s.source
	if len(source.QueueNames()) < manyQueues {
		return source.Totals(source.Queues())
	}
	totals := source.Totals(nil)
	sampling.SetQueueSums(&totals, s.sampler.Totals())
	return totals
}

// addOthers adds the other brokers' numbers to this broker's overview.
func (s *summaryHandlers) addOthers(w http.ResponseWriter, r *http.Request, v *apitypes.Overview) {
	v.Brokers = []string{s.self()}
	if ownOnly(r) {
		return
	}
	path, asked := "overview?"+windowsQuery(r), time.Now()
	for _, a := range s.peers.askOthers(w, r, path) {
		var other apitypes.Overview
		if !a.decode(&other) {
			v.ForgetRates() // That broker is up but gave no usable reply. Its clients may be busy, so the rates are unknown.
			continue
		}
		s.sampler.Peers().Take(sampling.WholeBroker, a.broker, asked, other.Totals())
		v.MessageStats.Add(&other.MessageStats)
		v.ChurnRates.Add(&other.ChurnRates)
		v.Brokers = append(v.Brokers, a.broker)
		v.ObjectTotals.Connections += other.ObjectTotals.Connections
		v.ObjectTotals.Channels += other.ObjectTotals.Channels
		if viewerOf(r).has(monitoring) { // For users without the monitoring right, s.narrow has already counted the consumers of all brokers.
			v.ObjectTotals.Consumers += other.ObjectTotals.Consumers
		}
		if v.Listeners != nil && other.Listeners != nil {
			*v.Listeners = append(*v.Listeners, *other.Listeners...)
		}
	}
	s.sampler.Peers().AddTo(sampling.WholeBroker, v.Totals())
}

// narrow recounts the totals, and includes only the objects that the requesting user may see. It
// returns the rates at which the lengths of the visible queues change. As in RabbitMQ, the message
// counters still cover all vhosts.
func (s *summaryHandlers) narrow(totals *figures.Totals, viewer *viewer) (rates apitypes.QueueTotals) {
	source, mayAccess := s.source, viewer.cachedMayAccess()
	sampling.SetQueueSums(totals, figures.Totals{})
	totals.Consumers = 0
	for _, q := range source.Queues() {
		if mayAccess(q.Vhost) {
			totals.Queues++
			totals.Consumers += q.Consumers
			totals.MessagesReady += q.Backlog()
			totals.MessagesUnacked += q.Unacked
			totals.MessagesDelayed += q.Delayed
			totals.MessagesBytes += q.Bytes
			v := s.queueAPI.queueView(&q, sampling.Windows{})
			rates.MessagesDetails.Rate += v.MessagesDetails.Rate
			rates.ReadyDetails.Rate += v.ReadyDetails.Rate
			rates.UnackedDetails.Rate += v.UnackedDetails.Rate
			rates.DelayedDetails.Rate += v.DelayedDetails.Rate
		}
	}
	totals.Exchanges = len(s.exchangeAPI.sortedExchanges(func(e *apitypes.Exchange) bool { return mayAccess(e.Vhost) }))
	totals.Connections = len(s.clientAPI.sortedConnections(func(c *apitypes.Connection) bool { return viewer.owns(c.User) }))
	totals.Channels = len(s.clientAPI.sortedChannels(func(c *apitypes.Channel) bool { return viewer.owns(c.User) }))
	return rates
}
