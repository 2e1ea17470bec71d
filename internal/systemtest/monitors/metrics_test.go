package monitors

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// series is one line of a scrape.
type series struct {
	name, kind string
	labels     map[string]string
	value      float64
}

func (s *subject) scrape(t *testing.T, path string) (all []series) {
	var text string
	testsupport.Must(t, systemtest.API{URL: s.metrics}.Get(t.Context(), path, &text))
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(undefinedValue.ReplaceAllString(text, "")))
	testsupport.Must(t, err)
	for name, family := range families {
		for _, m := range family.GetMetric() {
			labels := map[string]string{}
			for _, label := range m.GetLabel() {
				labels[label.GetName()] = label.GetValue()
			}
			value := m.GetCounter().GetValue() + m.GetGauge().GetValue() + m.GetUntyped().GetValue()
			all = append(all, series{name, family.GetType().String(), labels, value})
		}
	}
	return all
}

// undefinedValue matches the lines that RabbitMQ writes for a figure that it lacks.
var undefinedValue = regexp.MustCompile(`(?m)^\w.* (undefined|NaN)$`)

// families lists the values of ?family= that RabbitMQ documents.
const families = `connection_churn_metrics node_coarse_metrics node_metrics node_persister_metrics ra_metrics auth_attempt_metrics
	queue_coarse_metrics queue_consumer_count queue_metrics channel_metrics channel_exchange_metrics channel_process_metrics
	channel_queue_metrics connection_coarse_metrics connection_metrics channel_queue_exchange_metrics exchange_metrics
	queue_delivery_metrics queue_exchange_metrics vhost_status exchange_bindings exchange_names`

// seriesOf returns each path's metrics, and their labels. A name loses its prefix at /metrics/detailed, so that one
// pattern can cover all paths.
func seriesOf(t *testing.T, s *subject) view {
	v := view{}
	for short, path := range map[string]string{
		"sums": "/metrics", "objects": "/metrics/per-object",
		"detailed": "/metrics/detailed?family=" + strings.Join(strings.Fields(families), "&family="),
	} {
		for _, one := range s.scrape(t, path) {
			name := short + " " + strings.Replace(one.name, "_detailed_", "_", 1)
			v[name] = strings.Replace(one.kind, "UNTYPED", "GAUGE", 1)
			for label := range one.labels {
				v[name+" "+label] = "a label"
			}
		}
	}
	return v
}

// exact matches the metrics whose values the clients alone determine.
var exact = regexp.MustCompile(`^rabbitmq_((channel|exchange|queue)_(messages|get|consumers|head|info)|shovel_|federation_)`)

// countsOf returns the values of the exact metrics in the vhost /, summed over the channels.
func countsOf(t *testing.T, s *subject) view {
	sums := map[string]float64{}
	for _, one := range s.scrape(t, "/metrics/per-object") {
		if !exact.MatchString(one.name) || (one.labels["vhost"] != "/" && one.labels["status"] == "") {
			continue
		}
		var labels []string
		for name, value := range one.labels {
			if name != "channel" && name != "vhost" {
				labels = append(labels, name+"="+value)
			}
		}
		slices.Sort(labels)
		sums[one.name+" "+strings.Join(labels, " ")] += one.value
	}
	v := view{}
	for key, sum := range sums {
		v[key] = fmt.Sprint(int64(sum))
	}
	return v
}
