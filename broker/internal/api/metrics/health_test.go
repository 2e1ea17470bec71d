package metrics

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// seriesOf returns the labels' values and the value of each series of the metric with the given own name.
func seriesOf(s *snapshot, name string) (series []string) {
	for _, f := range families() {
		for _, m := range f.metrics {
			if m.own == name {
				m.series(s, func(value float64, labels ...string) { series = append(series, fmt.Sprint(labels, value)) })
			}
		}
	}
	return series
}

func TestEachBrokerHasOneSeriesForItsHealth(t *testing.T) {
	sick := &apitypes.Health{State: apitypes.Sick, Cause: apitypes.CauseDisk, Own: 200, Others: 2, SitsOut: true}
	cluster := apitypes.Cluster{Brokers: []apitypes.Broker{
		{Name: "b1", Running: true}, {Name: "b2", Running: true, Health: sick},
		{Name: "down"}, {Name: "s1", Running: true, State: "standby"},
	}}
	s := &snapshot{cluster: func() apitypes.Cluster { return cluster }}
	for name, want := range map[string][]string{
		"broker_health":                {"[b1 well none] 1", "[b2 sick disk] 1"},
		"broker_health_own_seconds":    {"[b2 sick disk] 0.2"},
		"broker_health_others_seconds": {"[b2 sick disk] 0.002"},
		"broker_sits_out":              {"[b1] 0", "[b2] 1", "[down] 0", "[s1] 0"},
	} {
		if got := seriesOf(s, name); !slices.Equal(got, want) {
			t.Errorf("%s has the series %q, want %q", name, got, want)
		}
	}
}

// Prometheus accepts a rule for a metric that doesn't exist. That alert then never fires.
func TestTheAlertsAndTheDashboardNameOnlyOurMetrics(t *testing.T) {
	metrics := documented(t)
	for _, file := range []string{"alerts.yaml", "dashboard.json"} {
		text, err := os.ReadFile("../../../../packaging/monitoring/" + file)
		testsupport.Must(t, err)
		for _, name := range regexp.MustCompile(`mirrormq_\w+`).FindAllString(string(text), -1) {
			histogram := strings.TrimSuffix(strings.TrimSuffix(name, "_bucket"), "_count")
			if !metrics[name] && !metrics[histogram] {
				t.Errorf("%s names %s, want only metrics that the broker serves", file, name)
			}
		}
	}
}

// documented returns the names of MirrorMQ's metrics. TestTheReferenceIsCurrent keeps the page true.
func documented(t *testing.T) map[string]bool {
	page, err := os.ReadFile("../../../../docs/reference/metrics.md")
	testsupport.Must(t, err)
	metrics := map[string]bool{}
	for _, match := range regexp.MustCompile("(?m)^\\| `(mirrormq_\\w+)").FindAllStringSubmatch(string(page), -1) {
		metrics[match[1]] = true
	}
	return metrics
}
