package dashboards

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// prometheus is a Prometheus server that scrapes the brokers every second.
type prometheus struct{ systemtest.API }

// startPrometheus starts a server that scrapes two lists of addresses. The first list serves metrics
// under RabbitMQ's names, and the second under MirrorMQ's names.
func startPrometheus(t *testing.T, rabbitmq, own []string) *prometheus {
	t.Helper()
	dir := t.TempDir()
	rules, err := filepath.Abs("../../../packaging/monitoring/alerts.yaml")
	must(t, err)
	configuration := fmt.Sprintf(`global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs:
  - job_name: rabbitmq
    static_configs: [{targets: [%s]}]
  - job_name: mirrormq
    basic_auth: {username: guest, password: guest}
    static_configs: [{targets: [%s]}]
`, rules, strings.Join(rabbitmq, ","), strings.Join(own, ","))
	file := filepath.Join(dir, "prometheus.yml")
	must(t, os.WriteFile(file, []byte(configuration), 0o600))
	port, err := launch.FreePort()
	must(t, err)
	address := fmt.Sprint("127.0.0.1:", port)
	log, err := os.Create(filepath.Join(dir, "log"))
	must(t, err)
	cmd := exec.Command("prometheus", "--config.file", file, "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", address, "--log.level", "warn")
	cmd.Stdout, cmd.Stderr = log, log
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // It was killed.
		log.Close()
		text, _ := os.ReadFile(log.Name())
		if t.Failed() {
			t.Logf("the log of prometheus: %.3000s", text)
		}
	})
	p := &prometheus{systemtest.API{URL: "http://" + address}}
	wait.Until(t, "prometheus to be ready", func() error { return p.Get(t.Context(), "/-/ready", nil) })
	return p
}

// query returns the values of an expression, by the label rabbitmq_node.
func (p *prometheus) query(t *testing.T, expression string, at time.Time) (map[string]float64, error) {
	var answer struct {
		Data struct {
			Result []struct {
				Metric map[string]string
				Value  [2]any
			}
		}
	}
	form := url.Values{"query": {expression}, "time": {strconv.FormatFloat(float64(at.UnixMilli())/1000, 'f', 3, 64)}}
	if err := p.Get(t.Context(), "/api/v1/query?"+form.Encode(), &answer); err != nil {
		return nil, err
	}
	values := make(map[string]float64)
	for _, r := range answer.Data.Result {
		text, _ := r.Value[1].(string)
		value, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return nil, err
		}
		values[r.Metric["rabbitmq_node"]] = value
	}
	return values, nil
}
