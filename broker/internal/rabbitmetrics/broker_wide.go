package rabbitmetrics

import (
	"fmt"
	"runtime"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/internal/figures"
)

// brokerWide holds the metrics that /metrics and /metrics/per-object serve in addition to families.
var brokerWide = []family{{"", []metric{
	total(gauge, "connections", "Open connections.", func(t *totals) int { return t.Connections }),
	total(gauge, "channels", "Open channels.", func(t *totals) int { return t.Channels }),
	total(gauge, "consumers", "Consumers.", func(t *totals) int { return t.Consumers }),
	one(gauge, "queues", "Queues that this broker leads.", func(s *snapshot) int { return len(s.queues()) }),

	one(gauge, "alarms_memory_used_watermark", "1 while publishers are blocked for memory.", func(s *snapshot) int { return boolean(s.node().MemoryAlarm) }),
	one(gauge, "alarms_free_disk_space_watermark", "1 while publishers are blocked for disk space.", func(s *snapshot) int { return boolean(s.node().DiskAlarm) }),
	one(gauge, "alarms_file_descriptor_limit", "Always 0: connections are refused before file descriptors run out.", func(*snapshot) int { return 0 }),
	one(gauge, "unreachable_cluster_peers_count", "Brokers that this one doesn't reach.", unreachable),

	ofProtocol(total(gauge, "global_consumers", "Consumers.", func(t *totals) int { return t.Consumers })),
	ofProtocol(one(gauge, "global_publishers", "Open channels that have published.", publishers)),
	messages("received", "Messages published.", func(t *totals) uint64 { return t.Publish }),
	messages("received_confirm", "Messages published on channels with confirms.", func(t *totals) uint64 { return t.Confirmable }),
	messages("confirmed", "Messages confirmed.", func(t *totals) uint64 { return t.Confirm }),
	messages("routed", "Messages routed, counted once per queue.", func(t *totals) uint64 { return t.Routed }),
	messages("unroutable_dropped", "Unroutable messages dropped.", func(t *totals) uint64 { return t.DropUnroutable }),
	messages("unroutable_returned", "Unroutable messages returned.", func(t *totals) uint64 { return t.ReturnUnroutable }),
	messages("delivered", "Messages delivered or fetched by basic.get.", func(t *totals) uint64 { return t.DeliverGet() }),
	messages("delivered_consume_auto_ack", "Messages delivered without acknowledgement.", func(t *totals) uint64 { return t.DeliverNoAck }),
	messages("delivered_consume_manual_ack", "Messages delivered, to be acknowledged.", func(t *totals) uint64 { return t.Deliver }),
	messages("delivered_get_auto_ack", "Messages fetched by basic.get without acknowledgement.", func(t *totals) uint64 { return t.GetNoAck }),
	messages("delivered_get_manual_ack", "Messages fetched by basic.get, to be acknowledged.", func(t *totals) uint64 { return t.Get }),
	messages("get_empty", "Gets that found nothing.", func(t *totals) uint64 { return t.GetEmpty }),
	messages("redelivered", "Messages delivered again.", func(t *totals) uint64 { return t.Redeliver }),
	messages("acknowledged", "Messages acknowledged.", func(t *totals) uint64 { return t.Ack }),
	{name: "message_size_bytes", help: "Sizes of the bodies of published messages.", labels: []string{"protocol"}, histogram: sizes},
}}}

// clusterWide holds families that are served only when requested by name. All brokers report the
// same values.
var clusterWide = []family{
	{"vhost_status", []metric{ofVhosts("vhost_status", "1: the vhost runs.")}},
	{"exchange_bindings", []metric{ofExchanges("exchange_bindings", "Bindings of an exchange.", func(s *snapshot) func(*exchange) int {
		bindings := make(map[admin.QueueName]int)
		for _, b := range s.bindings() {
			bindings[admin.QueueName{Vhost: b.Vhost, Name: b.Source}]++
		}
		return func(x *exchange) int { return bindings[admin.QueueName{Vhost: x.Vhost, Name: x.Name}] }
	})}},
	{"exchange_names", []metric{ofExchanges("exchange_name", "1, for each exchange.", func(*snapshot) func(*exchange) int {
		return func(*exchange) int { return 1 }
	})}},
}

// links reports the links between brokers as Erlang distribution links, which alerts watch.
var links = []family{{"", []metric{{
	name: "dist_node_state", help: "3 while this broker reaches the other one, else 1.", kind: gauge, labels: []string{"peer"},
	each: func(s *snapshot, add func(float64, ...string)) {
		for _, b := range s.cluster().Brokers {
			if b.Name != s.node().Name {
				add(float64(1+2*boolean(b.Up)), b.Name)
			}
		}
	},
}}}}

// memory reports all memory as "other", because no breakdown is available.
var memory = []family{{"node_memory", []metric{
	one(gauge, "memory_other_system_bytes", "Memory used.", func(s *snapshot) int64 { return s.node().MemoryUsed }),
}}}

func messages(name, help string, get func(*totals) uint64) metric {
	return ofProtocol(total(counter, "global_messages_"+name+"_total", help, get))
}

func boolean(b bool) int {
	if b {
		return 1
	}
	return 0
}

func unreachable(s *snapshot) (n int) {
	for _, b := range s.cluster().Brokers {
		n += boolean(!b.Up)
	}
	return n
}

func publishers(s *snapshot) (n int) {
	for _, c := range s.channels() {
		n += boolean(c.Publish > 0)
	}
	return n
}

func sizes(s *snapshot, described *prometheus.Desc) prometheus.Metric {
	t, buckets, count := s.totals(), make(map[float64]uint64), uint64(0)
	for i, n := range t.Sizes {
		if count += n; i < len(figures.MessageSizes) {
			buckets[float64(figures.MessageSizes[i])] = count
		}
	}
	return prometheus.MustNewConstHistogram(described, count, float64(t.Bytes), buckets, protocol)
}

func ofVhosts(name, help string) metric {
	return metric{name: name, help: help, kind: gauge, labels: []string{"vhost"}, each: func(s *snapshot, add func(float64, ...string)) {
		known := make(map[string]bool)
		for _, x := range s.exchanges() { // Every vhost has exchanges.
			if !known[x.Vhost] {
				known[x.Vhost] = true
				add(1, admin.Label(x.Vhost))
			}
		}
	}}
}

func ofExchanges(name, help string, get func(*snapshot) func(*exchange) int) metric {
	return metric{name: name, help: help, kind: gauge, labels: []string{"vhost", "exchange", "type"}, each: func(s *snapshot, add func(float64, ...string)) {
		value := get(s)
		for _, x := range s.exchanges() {
			if x.Name != "" {
				add(float64(value(&x)), admin.Label(x.Vhost), admin.Label(x.Name), x.Kind)
			}
		}
	}}
}

// identity returns the info metrics that dashboards use to attribute other metrics to a broker and
// cluster.
func identity(endpoint, version string) family {
	if endpoint == "" {
		endpoint = "aggregated"
	}
	info := func(name, help string, labels []string, values func(*snapshot) []string) metric {
		return metric{name: name, help: help, kind: gauge, labels: labels, each: func(s *snapshot, add func(float64, ...string)) { add(1, values(s)...) }}
	}
	return family{"", []metric{
		info("identity_info", "Always 1. The labels name the broker and the cluster.",
			[]string{"rabbitmq_node", "rabbitmq_cluster", "rabbitmq_cluster_permanent_id", "rabbitmq_endpoint"},
			func(s *snapshot) []string {
				c := s.cluster()
				return []string{s.node().Name, admin.Label(c.Name), fmt.Sprintf("mirrormq-cluster-id-%016x", c.ID), endpoint}
			}),
		info("build_info", "Always 1. The labels give versions; rabbitmq_version is the release that this broker is compatible with.",
			[]string{"rabbitmq_version", "erlang_version", "product_name", "product_version"},
			func(*snapshot) []string {
				return []string{admin.FollowedRabbitMQ, runtime.Version(), "MirrorMQ", version}
			}),
	}}
}
