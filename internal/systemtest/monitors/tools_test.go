package monitors

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// checks lists calls of Debian's nagios-plugins-rabbitmq, for the verdicts OK, WARNING, CRITICAL and UNKNOWN.
const checks = `aliveness
aliveness --vhost nothing
connections
connections --warning 1,-1,-1,-1 --critical 1000,-1,-1,-1
objects
overview
overview --warning 1,-1,-1 --critical 100,-1,-1
overview --warning 1,1,1 --critical 2,2,2
partition --node HOST
queue --queue orders
queue --queue orders --warning 1,-1,-1,-1 --critical 100,-1,-1,-1
queue --queue orders --warning 1,1,1,1 --critical 2,2,2,2
queue --queue nothing
server --node HOST
shovels
watermark --node HOST
watermark --node nothing
overview --password wrong`

// verdictsOf returns the exit code of each check.
func verdictsOf(t *testing.T, s *subject) view {
	if _, err := exec.LookPath("check_rabbitmq_queue"); err != nil {
		testsupport.Impossible(t, "nagios-plugins-rabbitmq is not installed")
	}
	v := view{}
	for check := range strings.SplitSeq(checks, "\n") {
		words := strings.Fields(strings.Replace(check, "HOST", strings.TrimPrefix(s.node, "rabbit@"), 1))
		cmd := exec.CommandContext(t.Context(), "check_rabbitmq_"+words[0],
			append([]string{"--hostname", "127.0.0.1", "--port", strconv.Itoa(s.Config.HTTPPort)}, words[1:]...)...)
		out, err := cmd.CombinedOutput()
		if _, hasRun := errors.AsType[*exec.ExitError](err); !hasRun {
			testsupport.Must(t, err)
		}
		v[check] = fmt.Sprint("exit code ", cmd.ProcessState.ExitCode())
		t.Logf("%s: %s: %s: %.150s", s.Program.Name(), check, v[check], out)
	}
	return v
}

// exactField matches the fields of Telegraf whose values the clients alone determine.
var exactField = regexp.MustCompile(`^rabbitmq_queue.* (messages|messages_ready|messages_unack|consumers|messages_publish)$|queue=orders head_message`)

// pointsOf returns each series of Telegraf's input for RabbitMQ, with its tags, its fields and their types.
func pointsOf(t *testing.T, s *subject) view {
	program := os.Getenv("MIRRORMQ_TEST_TELEGRAF")
	if program == "" {
		testsupport.Impossible(t, "MIRRORMQ_TEST_TELEGRAF names no Telegraf")
	}
	config := filepath.Join(t.TempDir(), "telegraf.conf")
	testsupport.Must(t, os.WriteFile(config, fmt.Appendf(nil, "[[inputs.rabbitmq]]\nurl = %q\n", s.HTTPURL()), 0o600))
	cmd := exec.CommandContext(t.Context(), program, "--test", "--config", config)
	var log strings.Builder
	cmd.Stderr = &log
	out, err := cmd.Output()
	v := view{"errors": fmt.Sprint(err)}
	if err != nil {
		t.Logf("%s: %s", s.Program.Name(), log.String())
	}
	for line := range strings.Lines(strings.ReplaceAll(string(out), `\ `, "_")) {
		parts := strings.Fields(line) // >, the series, the fields, the time
		if len(parts) != 4 {
			t.Fatalf("Telegraf has printed %q, want a point", line)
		}
		name := seriesName(parts[1])
		for field := range strings.SplitSeq(parts[2], ",") {
			key, value, _ := strings.Cut(field, "=")
			key = name + " " + key
			if !exactField.MatchString(key) || !strings.Contains(name, "vhost=/") {
				value = "a field"
			}
			v[key] = value
		}
	}
	return v
}

// seriesName removes the values of the tags that name the broker.
func seriesName(series string) string {
	tags := strings.Split(series, ",")
	for i, tag := range tags {
		if name, _, _ := strings.Cut(tag, "="); name == "host" || name == "node" || name == "url" {
			tags[i] = name
		}
	}
	return strings.Join(tags, ",")
}
