package dashboards

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	brokers = 3
	window  = 20 * time.Second // the interval over which rates are computed
	// tolerance is the allowed relative error of a rate. Rates are inexact because Prometheus scrapes
	// only once a second.
	tolerance = 0.15
)

func TestDashboardsMatchClientCounts(t *testing.T) {
	systemtest.Suite(t)
	if _, err := exec.LookPath("prometheus"); err != nil {
		testsupport.Impossible(t, "prometheus is not installed (apt-get install prometheus)")
	}
	cluster := systemtest.StartCluster(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, launch.Config{Dir: t.TempDir(), Args: []string{"--prometheus", "127.0.0.1:0"}}, brokers)
	l := &load{counted: make(map[string]int)}
	var clients []*client
	var rabbitmq, own []string
	for i, b := range cluster.Brokers {
		rabbitmq, own = append(rabbitmq, metricsOf(t, b)), append(own, strings.TrimPrefix(b.HTTPURL(), "http://"))
		clients = append(clients, l.open(t, i, b.URL()))
	}
	keep(t, clients[0])
	p := startPrometheus(t, rabbitmq, own)

	running, stop := context.WithCancel(t.Context())
	var work sync.WaitGroup
	work.Go(func() { l.remember(running) })
	for _, c := range clients {
		work.Go(func() {
			if err := c.run(running); err != nil {
				t.Error(err)
			}
		})
	}
	<-time.After(window + 5*time.Second)
	end := time.Now().Add(-time.Second)
	rates := l.rates(end.Add(-window), end)
	check(t, p, true, func() time.Time { return end }, rates)
	stop()
	work.Wait()
	check(t, p, false, time.Now, atRest(t, cluster))
	ourOwn(t, p)
}

// metricsOf returns the address at which a broker serves metrics under RabbitMQ's names.
func metricsOf(t *testing.T, b *launch.Broker) string {
	var o apitypes.Overview
	ask(t, b, "overview?own=true", &o)
	for _, l := range *o.Listeners {
		if l.Protocol == "http/prometheus" {
			return fmt.Sprint(l.Address, ":", l.Port)
		}
	}
	t.Fatal("the broker lists no listener for RabbitMQ's metrics")
	return ""
}

func ask(t *testing.T, b *launch.Broker, path string, v any) {
	t.Helper()
	must(t, systemtest.API{URL: b.HTTPURL()}.Get(t.Context(), "/api/"+path, v))
}

// keep publishes messages that stay in their queues: some stay ready, and some stay unacknowledged.
func keep(t *testing.T, c *client) {
	for q, n := range map[string]int{"waiting": waiting, "held": held} {
		_, err := c.plain.QueueDeclare(q, true, false, false, false, nil)
		must(t, err)
		for range n {
			must(t, c.plain.PublishWithContext(t.Context(), "", q, false, false, amqp091.Publishing{Body: []byte("m")}))
		}
	}
	_, err := c.plain.Consume("held", "", false, false, false, false, nil)
	must(t, err)
}

// atRest returns the expected values of the gauges.
func atRest(t *testing.T, cluster *launch.Cluster) map[string]float64 {
	want := map[string]float64{
		"ready": waiting, "unacked": held, "messages": waiting + held, "brokers": brokers, "none": 0, "links": 3 * brokers * (brokers - 1),
		"connections": brokers, "channels": 3 * brokers, "publishers": 2 * brokers, "consumers": 3*brokers + 1, "queues": 4*brokers + 2,
	}
	for _, b := range cluster.Brokers {
		var nodes []map[string]json.RawMessage
		ask(t, b, "nodes?own=true", &nodes)
		for _, n := range nodes {
			var groups []apitypes.Group
			if json.Unmarshal(n["groups"], &groups) != nil || len(groups) == 0 {
				continue // This entry describes another broker.
			}
			for _, key := range []string{"mem_limit", "mem_used", "disk_free", "disk_free_limit", "fd_total", "fd_used", "sockets_total", "uptime"} {
				var value float64
				must(t, json.Unmarshal(n[key], &value))
				want[key] += value
			}
			for _, g := range groups {
				want["terms"] += float64(g.Term)
				want["entries"] += float64(g.Commit)
			}
		}
	}
	want["uptime"] /= 1000
	return want
}

// loose holds the relative tolerance of each gauge that drifts even without load.
var loose = map[string]float64{"mem_used": 0.5, "disk_free": 0.05, "fd_used": 0.2, "uptime": 0.3, "entries": 0.05}

// check runs a dashboard's query for each metric in the file "metrics". If counters is set, it
// checks only the counters, and otherwise only the other metrics.
func check(t *testing.T, p *prometheus, counters bool, at func() time.Time, want map[string]float64) {
	text, err := os.ReadFile("metrics")
	must(t, err)
	isCounter := regexp.MustCompile(`_(total|bytes_count|sum|bucket)(\{|$)`)
	for line := range strings.Lines(string(text)) {
		fields := strings.Split(strings.TrimSpace(line), "\t")
		if len(fields) != 3 || line[0] == '#' || isCounter.MatchString(fields[0]) != counters {
			continue
		}
		metric, is := fields[0], fields[2]
		off := loose[is]
		if counters {
			metric, off = fmt.Sprintf("rate(%s[%ds])", metric, int(window.Seconds())), tolerance
		}
		query := `sum((` + metric + `) * on(instance, job) group_left(rabbitmq_cluster, rabbitmq_node) rabbitmq_identity_info{rabbitmq_cluster=~"b1-.+", namespace="", rabbitmq_endpoint="aggregated"}) by(rabbitmq_node)`
		wait.Until(t, fields[0], func() error {
			values, err := p.query(t, query, at())
			if err != nil {
				return err
			}
			sum := 0.0
			for _, value := range values {
				sum += value
			}
			if len(values) != brokers {
				return fmt.Errorf("%d brokers report the metric, want all", len(values))
			}
			return compare(is, sum, want, off)
		})
	}
}

func compare(is string, got float64, want map[string]float64, off float64) error {
	wanted, known := want[is]
	switch {
	case is == "latency" && got > 0 && got < brokers, is == "dropped entries" && got <= want["entries"]:
		return nil
	case !known || math.Abs(got-wanted) > off*wanted+1e-9:
		return fmt.Errorf("%s is %g, want %g", is, got, wanted)
	}
	return nil
}

// ourOwn checks that Prometheus can evaluate the expressions of MirrorMQ's own dashboard and alerts.
func ourOwn(t *testing.T, p *prometheus) {
	text, err := os.ReadFile("../../../packaging/monitoring/dashboard.json")
	must(t, err)
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	must(t, json.Unmarshal(text, &dashboard))
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			wait.Until(t, panel.Title, func() error {
				values, err := p.query(t, strings.ReplaceAll(target.Expr, "$__rate_interval", "20s"), time.Now())
				if err == nil && len(values) == 0 {
					return fmt.Errorf("the query %s returned no values", target.Expr)
				}
				return err
			})
		}
	}
	var answer struct {
		Data struct {
			Groups []struct {
				Rules []struct {
					Name, Health, State, LastError string
				}
			}
		}
	}
	must(t, p.Get(t.Context(), "/api/v1/rules", &answer))
	rules := 0
	for _, g := range answer.Data.Groups {
		for _, r := range g.Rules {
			rules++
			if r.Health != "ok" || r.State == "firing" {
				t.Errorf("the alert is %+v, want it healthy and not firing", r)
			}
		}
	}
	if rules == 0 {
		t.Error("Prometheus has loaded no alert rules")
	}
}
