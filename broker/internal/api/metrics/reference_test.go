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
	page.Add("Labels stand in braces. A name that ends in `_total` is a counter, and any other is a gauge, unless its row names a type.")
	addOwnMetrics(t, page)
	page.Add("## RabbitMQ's names")
	page.Add("The port of `--prometheus` serves these metrics. They mean the same as in RabbitMQ, with [a few differences](differences.md#metrics-and-probes), " +
		"and the line `# HELP` of a scrape explains each. Its `/metrics` combines the series of queues, exchanges, channels, " +
		"connections and groups into one, without their labels, and leaves out those with a †. " +
		"`/metrics/per-object` keeps them apart, and so does `/metrics` with `--prometheus-per-object`.")
	addRabbitMQsMetrics(t, page)
	page.Check(t, "../../../../docs/reference/metrics.md")
}

// ownRow describes one of MirrorMQ's metrics. It gives the type only if the name doesn't tell it.
func ownRow(name, kind string, labels []string, help string) []string {
	usualKind := "gauge"
	if strings.HasSuffix(name, "_total") {
		usualKind = "counter"
	}
	if kind != usualKind {
		help = "A " + kind + ". " + help
	}
	if len(labels) > 0 {
		name += "{" + strings.Join(labels, ",") + "}"
	}
	return []string{reference.Code("mirrormq_" + name), reference.Text(help)}
}

func addOwnMetrics(t *testing.T, page *reference.Page) {
	rows := map[string][]string{}
	for _, f := range families() {
		for _, m := range f.metrics {
			kind := strings.ToLower(m.kind.ToDTO().String())
			if m.histogram != nil {
				kind = "histogram"
			}
			if m.own != "" {
				rows[m.own] = ownRow(m.own, kind, m.labels, m.help)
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
			rows[name] = ownRow(name, strings.ToLower(m.GetType().String()), labels, m.GetHelp())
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
		page.Table([]string{"metric", "meaning"}, sections[title])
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
			if prefix := section.prefixes[f.scope]; prefix != "" {
				rows = appendFamily(rows, f, prefix)
			}
		}
		page.Add("### %s\n\n%s", section.title, section.note)
		page.Table([]string{"family", "labels", "metrics"}, rows)
	}
	for _, f := range families() {
		if _, found := listed[f.scope]; !found {
			t.Errorf("want a section for the scope of the metric %s", f.metrics[0].rabbitMQ)
		}
	}
}

// appendFamily adds a family's metrics to the rows. Metrics with the same families and labels share a row.
func appendFamily(rows [][]string, f family, prefix string) [][]string {
	for _, m := range f.metrics {
		if f.scope == perProtocol {
			m.labels = append([]string{"protocol"}, m.labels...)
		}
		families, labels := reference.Code(strings.Fields(f.names)...), reference.Code(m.labels...)
		for name := range strings.FieldsSeq(m.rabbitMQ) {
			name = reference.Code(prefix + name)
			if m.isOnlyPerObject {
				name += " †"
			}
			at := slices.IndexFunc(rows, func(row []string) bool { return row[0] == families && row[1] == labels })
			if at < 0 {
				rows = append(rows, []string{families, labels, name})
			} else {
				rows[at][2] += ", " + name
			}
		}
	}
	return rows
}
