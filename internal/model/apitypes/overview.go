package apitypes

import (
	"net"
	"strconv"
)

// FollowedRabbitMQ is the RabbitMQ version that this API imitates. Tools use the version to decide
// which calls to make.
const FollowedRabbitMQ = "3.13.7"

// Overview is the summary that GET /api/overview returns.
type Overview struct {
	ManagementVersion string `json:"management_version"`
	RabbitMQVersion   string `json:"rabbitmq_version"`
	Runtime           string `json:"erlang_version"`      // the Go version
	RuntimeInFull     string `json:"erlang_full_version"` // the Go version
	ProductName       string `json:"product_name"`
	ProductVersion    string `json:"product_version"`
	ClusterName       string `json:"cluster_name"`
	RatesMode         string `json:"rates_mode"`
	StatisticsQueue   int    `json:"statistics_db_event_queue"` // always 0 in MirrorMQ
	DefaultQueueType  string `json:"default_queue_type"`
	// These three fields are switches of RabbitMQ's management plugin. MirrorMQ has no such switches, and
	// reports their defaults.
	StatisticsOff         bool `json:"disable_stats"`
	TotalsWhileOff        bool `json:"enable_queue_totals"`
	TakesOperatorPolicies bool `json:"is_op_policy_updating_enabled"`

	ExchangeTypes []ExchangeType `json:"exchange_types"`
	MessageStats  MessageStats   `json:"message_stats"`
	ChurnRates    ChurnRates     `json:"churn_rates"`
	QueueTotals   QueueTotals    `json:"queue_totals"`
	ObjectTotals  ObjectTotals   `json:"object_totals"`
	// FormatLevel is the cluster's format level. It is a MirrorMQ extension, which releases before 0.8.0 omit.
	FormatLevel uint64 `json:"format_level,omitempty"`
	// Brokers lists the brokers whose clients are counted. It is a MirrorMQ extension.
	Brokers []string `json:"brokers,omitempty"`

	// These fields are shown only to users with the monitoring right.
	Node      string      `json:"node,omitempty"`
	Listeners *[]Listener `json:"listeners,omitempty"`
	Contexts  *[]Context  `json:"contexts,omitempty"`
}

// ExchangeType is a type that exchanges can have.
type ExchangeType struct {
	Name    string `json:"name"`
	Enabled bool   `json:"enabled"`
}

// ChurnRates counts opened and closed connections and channels, and created and deleted queues.
type ChurnRates struct {
	ConnectionsOpened uint64 `json:"connection_created"`
	ConnectionsClosed uint64 `json:"connection_closed"`
	ChannelsOpened    uint64 `json:"channel_created"`
	ChannelsClosed    uint64 `json:"channel_closed"`
	QueuesDeclared    uint64 `json:"queue_declared"`
	QueuesCreated     uint64 `json:"queue_created"`
	QueuesDeleted     uint64 `json:"queue_deleted"`

	ConnectionsOpenedDetails Details `json:"connection_created_details"`
	ConnectionsClosedDetails Details `json:"connection_closed_details"`
	ChannelsOpenedDetails    Details `json:"channel_created_details"`
	ChannelsClosedDetails    Details `json:"channel_closed_details"`
	QueuesDeclaredDetails    Details `json:"queue_declared_details"`
	QueuesCreatedDetails     Details `json:"queue_created_details"`
	QueuesDeletedDetails     Details `json:"queue_deleted_details"`
}

// counters returns pointers to each counter and its rate.
func (c *ChurnRates) counters() [7]struct {
	total   *uint64
	details *Details
} {
	return [...]struct {
		total   *uint64
		details *Details
	}{
		{&c.ConnectionsOpened, &c.ConnectionsOpenedDetails}, {&c.ConnectionsClosed, &c.ConnectionsClosedDetails},
		{&c.ChannelsOpened, &c.ChannelsOpenedDetails}, {&c.ChannelsClosed, &c.ChannelsClosedDetails},
		{&c.QueuesDeclared, &c.QueuesDeclaredDetails}, {&c.QueuesCreated, &c.QueuesCreatedDetails}, {&c.QueuesDeleted, &c.QueuesDeletedDetails},
	}
}

// Totals returns the overview's message counters and ChurnRates counters, always in the same order.
func (o *Overview) Totals() (totals []*uint64) {
	for _, n := range o.MessageStats.named() {
		totals = append(totals, &n.counter.Total)
	}
	for _, counter := range o.ChurnRates.counters() {
		totals = append(totals, counter.total)
	}
	return totals
}

// ForgetRates marks the rates of the overview's counters as unknown.
func (o *Overview) ForgetRates() {
	for _, n := range o.MessageStats.named() {
		n.counter.Rate = UnknownRate()
	}
	for _, counter := range o.ChurnRates.counters() {
		counter.details.Rate = UnknownRate()
	}
}

// Add adds another broker's counters and rates.
func (c *ChurnRates) Add(other *ChurnRates) {
	to := c.counters()
	for i, from := range other.counters() {
		*to[i].total += *from.total
		to[i].details.Add(from.details)
	}
}

// QueueTotals counts the messages in all queues.
type QueueTotals struct {
	Messages uint64 `json:"messages"`
	Ready    uint64 `json:"messages_ready"`
	Unacked  uint64 `json:"messages_unacknowledged"`
	Delayed  uint64 `json:"messages_delayed"`
	Bytes    uint64 `json:"message_bytes"`

	MessagesDetails Details `json:"messages_details"`
	ReadyDetails    Details `json:"messages_ready_details"`
	UnackedDetails  Details `json:"messages_unacknowledged_details"`
	DelayedDetails  Details `json:"messages_delayed_details"`
}

// ObjectTotals counts objects by kind.
type ObjectTotals struct {
	Channels    int `json:"channels"`
	Connections int `json:"connections"`
	Consumers   int `json:"consumers"`
	Exchanges   int `json:"exchanges"`
	Queues      int `json:"queues"`
}

// Listener is an address that clients connect to.
type Listener struct {
	Node     string `json:"node"`
	Protocol string `json:"protocol"`
	Address  string `json:"ip_address"`
	Port     int    `json:"port"`
}

// NewListener describes a broker's bound TCP listener.
func NewListener(node, protocol string, address net.Addr) Listener {
	host, port, _ := net.SplitHostPort(address.String())
	number, _ := strconv.Atoi(port)
	return Listener{Node: node, Protocol: protocol, Address: host, Port: number}
}

// Context describes an HTTP listener in RabbitMQ's API.
type Context struct {
	Node        string `json:"node"`
	Description string `json:"description"`
	Path        string `json:"path"`
	Address     string `json:"ip"`
	Port        string `json:"port"`
}

// contextNames maps the protocols of HTTP listeners to RabbitMQ's descriptions, by which tools find them.
var contextNames = map[string]string{
	"http": "RabbitMQ Management", "https": "RabbitMQ Management", "http/prometheus": "RabbitMQ Prometheus",
	"https/prometheus": "RabbitMQ Prometheus",
}

// ContextsOf describes the listeners that serve HTTP.
func ContextsOf(listeners []Listener) []Context {
	contexts := []Context{}
	for _, l := range listeners {
		if name := contextNames[l.Protocol]; name != "" {
			contexts = append(contexts, Context{Node: l.Node, Description: name, Path: "/", Address: l.Address, Port: strconv.Itoa(l.Port)})
		}
	}
	return contexts
}
