package metrics

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/reference"
)

// The page is built from the table, not from a scrape, so it also has the metrics that need a cluster or a link.
func TestTheReferenceIsCurrent(t *testing.T) {
	page := reference.New("Metrics", "`broker/internal/api/metrics/table.go`")
	page.Add("[Monitoring](../operating/monitoring.md) says which metrics to watch. A broker serves metrics under " +
		"[its own names](#mirrormqs-names) and under [RabbitMQ's names](#rabbitmqs-names).")
	page.Add("## MirrorMQ's names")
	page.Add("The HTTP port serves these metrics at `/metrics`, and the port of `--prometheus` at `/metrics/mirrormq`, beside the usual "+
		"`go_…` and `process_…` metrics of a Go program. Series with the label `vhost` [may need a login](../operating/monitoring.md#names-in-metrics). "+
		"Each broker reports its own clients, the queues that it leads and the links that it runs. "+
		"At most %d queues and %d links get their own series. A queue's counters restart at 0 with each leader.", maxQueueSeries, maxLinkSeries)
	addOwnMetrics(t, page)
	page.Add("## RabbitMQ's names")
	page.Add("The port of `--prometheus` serves these metrics. Its `/metrics` combines the series of queues, exchanges, channels, " +
		"connections and groups into one, without their labels. `/metrics/per-object` keeps them apart, and so does `/metrics` with `--prometheus-per-object`.")
	addRabbitMQsMetrics(t, page)
	page.Check(t, "../../../../docs/reference/metrics.md")
}

var referenceHeader = []string{"metric", "type", "labels", "meaning", "family"}

func (m *metric) referenceRow(names, labels, families []string) []string {
	kind := strings.ToLower(m.kind.ToDTO().String())
	if m.histogram != nil {
		kind = "histogram"
	}
	return []string{reference.Code(names...), kind, reference.Code(labels...), reference.Text(m.help), reference.Code(families...)}
}

func addOwnMetrics(t *testing.T, page *reference.Page) {
	rows := map[string][]string{}
	for _, f := range families() {
		for _, m := range f.metrics {
			if m.own != "" {
				rows[m.own] = m.referenceRow([]string{"mirrormq_" + m.own}, m.labels, nil)
			}
		}
	}
	registry := NewRegistry()
	registry.DroppedCounter("event")
	direct, err := registry.registry.Gather()
	testsupport.Must(t, err)
	for _, m := range direct {
		if name, own := strings.CutPrefix(m.GetName(), "mirrormq_"); own {
			var labels []string
			for _, label := range m.GetMetric()[0].GetLabel() {
				labels = append(labels, label.GetName())
			}
			rows[name] = []string{reference.Code(m.GetName()), strings.ToLower(m.GetType().String()), reference.Code(labels...), reference.Text(m.GetHelp()), ""}
		}
	}
	// A name's first word selects its section.
	titles := map[string]string{
		"messages": "Messages", "dead": "Messages", "gets": "Messages", "queue": "Each queue",
		"exchange": "Exchanges", "exchanges": "Exchanges", "history": "Exchanges", "link": "Links", "links": "Links",
		"broker": "Cluster", "group": "Cluster", "mirror": "Cluster", "promotions": "Cluster", "mqtt": "MQTT", "stream": "Streams",
	}
	sections := map[string][][]string{}
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		first, _, _ := strings.Cut(name, "_")
		title, found := titles[first]
		if !found {
			title = "Broker"
		}
		sections[title] = append(sections[title], rows[name])
	}
	for _, title := range slices.Sorted(maps.Keys(sections)) {
		page.Add("### %s", title)
		page.Table(referenceHeader, sections[title])
	}
}

func addRabbitMQsMetrics(t *testing.T, page *reference.Page) {
	sections := []struct {
		title, note string
		prefixes    map[scope]string
	}{
		{"The whole broker", "`/metrics` and `/metrics/per-object` serve these.", map[scope]string{brokerWide: "rabbitmq_", perProtocol: "rabbitmq_"}},
		{
			"Families", "`/metrics` and `/metrics/per-object` serve these. " +
				"`/metrics/detailed?family=FAMILY&vhost=VHOST` serves a selection, with the prefix `rabbitmq_detailed_`.",
			map[scope]string{standard: "rabbitmq_"},
		},
		{"The whole cluster", "Only `/metrics/detailed` serves these. All brokers report the same values.", map[scope]string{clusterWide: "rabbitmq_cluster_"}},
		{"Memory", "Only `/metrics/memory-breakdown` serves this.", map[scope]string{memory: "rabbitmq_"}},
		{"Identity and peers", "Every path serves these.", map[scope]string{identity: "rabbitmq_", erlang: "erlang_vm_", process: "process_"}},
	}
	listed := map[scope]string{ownOnly: ""}
	for _, section := range sections {
		maps.Copy(listed, section.prefixes)
		var rows [][]string
		for _, f := range families() {
			for _, m := range f.metrics {
				var names []string
				for name := range strings.FieldsSeq(m.rabbitMQ) {
					names = append(names, section.prefixes[f.scope]+name)
				}
				if f.scope == perProtocol {
					m.labels = append([]string{"protocol"}, m.labels...)
				}
				if names != nil && section.prefixes[f.scope] != "" {
					rows = append(rows, m.referenceRow(names, m.labels, strings.Fields(f.names)))
				}
			}
		}
		page.Add("### %s\n\n%s", section.title, section.note)
		page.Table(referenceHeader, rows)
	}
	for _, f := range families() {
		if _, found := listed[f.scope]; !found {
			t.Errorf("want a section for the scope of the metric %s", f.metrics[0].rabbitMQ)
		}
	}
}
